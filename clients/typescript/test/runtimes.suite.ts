// Runs a worker from its TypeScript source, on Bun and under tsx: make test-clients ARGS=runtimes

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { JobCancelled, Kelpie } from "@kelpiehq/client";
import { printed, start, startNode } from "./dev-node.js";

const tools = path.resolve("../runtimes/node_modules");
const cpu = process.arch === "arm64" ? "aarch64" : process.arch;
const commands: Record<string, [string, ...string[]]> = {
  bun: [`${tools}/@oven/bun-${process.platform}-${cpu}/bin/bun`],
  tsx: [`${tools}/.bin/tsx`],
  "node --import tsx": [process.execPath, "--import", "tsx"],
};

// Node itself cannot run an enum, or find shell.ts by the name shell.js.
const files = {
  "shell.ts": 'export enum Shell { Name = "sh" }',
  "run.ts": `
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { Shell } from "./shell.js";

export default async function run(script: string): Promise<string> {
  const running = promisify(execFile)(Shell.Name, ["-c", script]);
  console.log(script + " is " + running.child.pid);
  return (await running).stdout;
}`,
  "worker.ts": `
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import run from "./run.js";

await new Worker(new Kelpie(), { lease: "1m", heartbeat: 100 })
  .handle(defineJob<string>("main", { keepResult: true }), run)
  .handle(defineJob("thread", { keepResult: true }), new URL("./run.js", import.meta.url))
  .run();`,
};

/** The program of an ended thread stays a zombie, so its id alone tells nothing. */
function isRunning(pid: string): boolean {
  return /^\s*[^Z\s]/.test(spawnSync("ps", ["-o", "stat=", "-p", pid]).stdout.toString());
}

for (const [name, [file, ...args]] of Object.entries(commands)) {
  test(`${name}: each program runs once, a cancel ends it, and the worker stops`, { timeout: 120_000 }, async (t) => {
    process.chdir(mkdtempSync(`${process.env.KELPIE_TEST_TYPESCRIPT}/runtime-`));
    symlinkSync(tools, "node_modules");
    for (const [name, code] of Object.entries(files)) writeFileSync(name, code);
    const KELPIE_API = await startNode(t);
    const kelpie = new Kelpie({ url: KELPIE_API, requestTimeout: "1m" });
    const worker = start(t, file, [...args, "worker.ts"], { KELPIE_API, DO_NOT_TRACK: "1" });

    for (const kind of ["main", "thread"]) {
      const enqueue = (script: string) => kelpie.enqueue(kind, script, { keepResult: true });
      const jobs = await Promise.all([1, 2, 3].map((n) => enqueue(`printf x >>${kind}; printf ${n}`)));
      assert.deepEqual(await Promise.all(jobs.map((job) => job.result({ timeout: "1m" }))), ["1", "2", "3"]);
      assert.equal(readFileSync(kind, "utf8"), "xxx");

      const [pid, job] = await Promise.all([printed(worker, /sleep 200 is (\d+)\n/), enqueue("exec sleep 200")]);
      assert.ok(isRunning(pid));
      await job.cancel();
      await assert.rejects(job.result({ timeout: "1m" }), JobCancelled);
      while (isRunning(pid)) await sleep(20, undefined, { signal: t.signal });
    }
    worker.kill("SIGTERM");
    assert.deepEqual(await once(worker, "exit"), [0, null]);
  });
}
