#!/usr/bin/env node
// The command kelpie-client, which a deploy runs to store an application's schedules in Kelpie.
//
// Schedules are declared in the code with `defineSchedule`, but take effect only when they are synced. This command
// imports one module, collects the schedules that it exports, and passes them to `Kelpie.syncSchedules`. The sync
// also removes the app's other schedules. So the command refuses a module that exports none, unless it says so with
// an empty list `schedules`.

import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { Kelpie } from "./client.js";
import { KelpieError } from "./errors.js";
import { ScheduleDefinition, type ScheduleSync } from "./sync.js";

const usage = `Usage: kelpie-client schedules sync FILE --app NAME --revision N [--dry-run] [--force] [--json]

Set the schedules that a module exports, and remove the other ones of the app.

  FILE          a JavaScript module that exports schedules from defineSchedule, also in arrays and objects
  --app NAME    the name under which the schedules are stored
  --revision N  rises with each deploy, such as 42 or v1.9
  --dry-run     only say what would change
  --force       apply it also if the revision is not higher
  --json        print a JSON object

KELPIE_API, KELPIE_TOKEN and KELPIE_CA say how to reach the nodes.`;

/** A failure that the command prints as one message, without a stack trace. */
class Refusal extends Error {
  constructor(
    message: string,
    readonly exitCode: number,
  ) {
    super(message);
  }
}

const [failed, badUsage, badSettings] = [1, 2, 78];

function readArguments() {
  const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;
  const help = { ...flag, short: "h" };
  const options = { app: text, revision: text, "dry-run": flag, force: flag, json: flag, help };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    throw new Refusal(`${(error as Error).message}\n\n${usage}`, badUsage);
  }
}

/** Finds the exported schedules in arrays and plain objects at any depth, since a missed schedule is removed. */
function schedulesIn(module: object): ScheduleDefinition[] {
  const values = new Set<unknown>(Object.values(module));
  for (const value of values) {
    if (typeof value !== "object" || value === null) continue;
    if (!Array.isArray(value) && ![Object.prototype, null].includes(Object.getPrototypeOf(value))) continue;
    for (const inner of Object.values(value)) values.add(inner);
  }
  return [...values].filter((value) => value instanceof ScheduleDefinition);
}

async function load(file: string): Promise<ScheduleDefinition[]> {
  if (!existsSync(file)) throw new Refusal(`there is no file ${file}`, badSettings);
  const module = await import(pathToFileURL(file).href).catch((error) => {
    if (error instanceof TypeError && !("code" in error)) throw new Refusal(String(error.stack), badSettings);
    // Node.js runs TypeScript by removing its types, which is not enough for an enum or a .tsx file.
    if (!["ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX", "ERR_UNKNOWN_FILE_EXTENSION"].includes(error?.code)) throw error;
    throw new Refusal(`this Node.js cannot load ${file}: compile it, and name the JavaScript file`, badSettings);
  });
  const exported = { ...module.default, ...module }; // the exports of CommonJS are in default
  const schedules = schedulesIn(module);
  if (schedules.length === 0 && exported.schedules?.length !== 0) {
    throw new Refusal(`${file} exports no schedule; to remove all, write: export const schedules = []`, badSettings);
  }
  return schedules;
}

function report(done: ScheduleSync, dryRun: boolean): string {
  const groups = ["added", "changed", "removed", "unchanged", "paused"] as const;
  const lines = groups.flatMap((group) => done[group].map((name) => `${group} ${name}`));
  const verb = done.outdated ? "stays" : dryRun ? "would be" : "is";
  return [...lines, `app ${done.app} ${verb} at revision ${done.revision}`].join("\n");
}

/** Runs the command, and returns the text to print. */
async function run(): Promise<string> {
  const { values, positionals } = readArguments();
  const { app, revision, "dry-run": dryRun = false, force } = values;
  const [group, command, file, ...rest] = positionals;
  if (values.help) return usage;
  if (group !== "schedules" || command !== "sync" || !file || rest.length > 0) {
    throw new Refusal(`expected schedules sync FILE\n\n${usage}`, badUsage);
  }
  if (!app || !revision) throw new Refusal(`${app ? "--revision" : "--app"} is missing\n\n${usage}`, badUsage);
  const schedules = await load(file);
  try {
    const done = await new Kelpie().syncSchedules(app, schedules, { revision, dryRun, force });
    return values.json ? JSON.stringify(done) : report(done, dryRun);
  } catch (error) {
    if (error instanceof TypeError) throw new Refusal(error.message, badSettings);
    throw error instanceof KelpieError ? new Refusal(error.message, failed) : error;
  }
}

/**
 * Prints the text after any pending warnings, and exits. Connections that the user's module has opened would otherwise
 * keep the process alive.
 */
function exit(stream: NodeJS.WriteStream, text: string, code: number): void {
  setImmediate(() => stream.write(`${text}\n`, () => process.exit(code)));
}

run().then(
  (output) => exit(process.stdout, output, 0),
  (error) => {
    if (!(error instanceof Refusal)) throw error;
    exit(process.stderr, `kelpie-client: ${error.message}`, error.exitCode);
  },
);
