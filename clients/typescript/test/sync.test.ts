// Schedules that are declared with the code. The conformance suite tests deploys.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { defineJob, defineSchedule, Kelpie } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { z } from "zod";
import { cleanEnv, skip, startNode } from "./dev-node.js";

const clean = defineJob("clean");
const report = defineJob("report", { queue: "reports", schema: z.object({ region: z.string().min(2) }) });
const patient = { token: "", requestTimeout: 120_000, retryFor: 120_000 };

test("a sync sends the options of job and schedule", { skip }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), ...patient });
  const settings = { zone: "Europe/Berlin", overlap: "skip", priority: 7, payload: { region: "eu" } } as const;
  const eu = defineSchedule("eu", report, { every: "1d", meta: { team: "sales" }, ...settings });
  assert.deepEqual((await kelpie.syncSchedules("shop", [eu], { revision: 1 })).added, ["eu"]);
  const stored = await kelpie.request<object>("GET", "/v1/schedules/eu");
  const want = { ...settings, cron: "@every 86400s", queue: "reports", meta: { team: "sales" }, app: "shop" };
  assert.deepEqual(stored, { ...stored, ...want });
});

test("mistakes name the schedule and their cause", async () => {
  // @ts-expect-error it has no time
  assert.throws(() => defineSchedule("a", clean, {}), /schedule a: needs either cron or every/);
  // @ts-expect-error it has two
  assert.throws(() => defineSchedule("a", clean, { cron: "@daily", every: "1h" }), /either cron or every/);
  assert.throws(() => defineSchedule("a", clean, { every: 60 }), /every 60: must be whole seconds/);
  // @ts-expect-error the option has another name
  assert.throws(() => defineSchedule("a", clean, { every: "1h", tz: "UTC" }), /schedule a: unknown option tz.* zone,/);
  const kelpie = new TestKelpie();
  // @ts-expect-error it has no payload
  const empty = defineSchedule("a", report, { cron: "@daily" });
  await assert.rejects(kelpie.syncSchedules("shop", [empty], { revision: 1 }), /schedule a: the payload.*region/);
  await assert.rejects(kelpie.syncSchedules("shop", [], { revision: Number.NaN }), /revision NaN/);
});

test("a TestKelpie accepts a sync", async () => {
  const schedules = [defineSchedule("a", clean, { cron: "@daily" })];
  assert.deepEqual((await new TestKelpie().syncSchedules("shop", schedules, { revision: 1 })).added, ["a"]);
});

test("the command says what it has done", { skip }, async (t) => {
  const env = { ...cleanEnv, KELPIE_API: await startNode(t) };
  await new Kelpie({ url: env.KELPIE_API, ...patient }).schedules(); // it listens
  const cwd = mkdtempSync(join(tmpdir(), "kelpie-sync-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const dist = (file: string): string => fileURLToPath(new URL(`../dist/${file}`, import.meta.url));
  const yearly = (name: string): string => `k.defineSchedule("${name}", k.defineJob("k"), { cron: "@yearly" })`;
  for (const [file, text] of Object.entries({
    "two.mjs": `import * as k from ${JSON.stringify(dist("index.js"))}; setInterval(() => {}, 1000);
      export const a = ${yearly("a")}; export const all = [a, ${yearly("b")}];`,
    "one.cjs": `const k = require(${JSON.stringify(dist("cjs/index.js"))}); module.exports = { x: ${yearly("a")} };`,
    "nested.cjs": `const k = require(${JSON.stringify(dist("cjs/index.js"))}); exports.__esModule = true;
      exports.default = [${yearly("a")}]; exports.byName = { b: ${yearly("b")}, loop: exports };`,
    "wrong.cjs": `const k = require(${JSON.stringify(dist("cjs/index.js"))}); k.defineSchedule("a", k.defineJob("k"), {});`,
    "enum.mts": "export enum Hour { Night = 3 }",
    "none.mjs": "export const schedules = [];",
    "other.mjs": "export const port = 1;",
  })) {
    writeFileSync(join(cwd, file), text);
  }
  const sync = (args: string, code = 0): { stdout: string; stderr: string } => {
    const all = [dist("bin.js"), "schedules", "sync", "--app", "shop", ...args.split(" ")];
    const done = spawnSync(process.execPath, all, { cwd, env, encoding: "utf8", timeout: 120_000 });
    assert.equal(done.status, code, done.stderr);
    return done;
  };
  assert.equal(sync("two.mjs --revision 1").stdout, "added a\nadded b\napp shop is at revision 1\n");
  assert.match(sync("none.mjs --revision 9 --dry-run").stdout, /^removed a\nremoved b\n/);
  assert.deepEqual(JSON.parse(sync("one.cjs --revision 2 --json").stdout).removed, ["b"]);
  assert.match(sync("two.mjs --revision 1").stderr, /revision 2 is in force/);
  assert.match(sync("two.mjs --revision 2", 1).stderr, /^kelpie-client: .*use a higher revision/);
  assert.match(sync("two.mjs --revision 1 --force").stdout, /^added b\n/);
  assert.match(sync("nested.cjs --revision 1").stdout, /^unchanged a\nunchanged b\n/);
  assert.match(sync("wrong.cjs --revision 3", 78).stderr, /schedule a: needs either cron or every.*wrong\.cjs:1/s);
  assert.match(sync("other.mjs --revision 3", 78).stderr, /exports no schedule/);
  assert.match(sync("enum.mts --revision 3", 78).stderr, /cannot load enum.mts: compile it/);
  assert.match(sync("typo.mjs --revision 3", 78).stderr, /there is no file typo.mjs/);
  assert.match(sync("two.mjs", 2).stderr, /--revision is missing/);
});
