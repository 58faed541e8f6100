// A program for process.test.ts. Its default export also runs in threads.

import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createReadStream, existsSync, writeSync } from "node:fs";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { isMainThread, threadId } from "node:worker_threads";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { type Job, Worker } from "@kelpiehq/client/worker";

export interface Task {
  what: keyof typeof handlers;
  file: string;
}

const sleeper = (file: string): string[] => ["-c", 'echo $$ >"$0"; exec sleep 600', file];
let isBroken = false;

function raise(): never {
  throw new Error("analytics is down");
}

async function gate(file: string, job: Job): Promise<void> {
  writeSync(1, `${job.id}\n`);
  while (!existsSync(`${file}.go`)) await sleep(10);
}

const handlers = {
  gate,
  thread: () => threadId,
  breaks() {
    isBroken = true;
    raise();
  },
  bad: raise,
  forgetsAwait: () => void sleep(1).then(raise),
  async forgetsAwaitAndWorks(file: string, job: Job) {
    void sleep(1).then(raise);
    await once(job.signal, "abort");
    await gate(file, job);
  },
  async losesAll(_: string, job: Job) {
    const soon = sleep(1);
    void soon.then(raise);
    void soon.then(raise);
    void once(job.signal, "abort").then(() => setImmediate(() => job.check()));
    await job.sleep("1h");
  },
  readsMissing: (file: string) => new Promise<void>((end) => createReadStream(file).on("end", end).resume()),
  throwsAtStop: (_: string, job: Job) => new Promise(() => void once(job.signal, "abort").then(raise)),
  throwsAndTicks: () => new Promise(() => setInterval(() => {}, 1000) && setTimeout(raise, 1)),
  throwsInCallback: () => new Promise(() => setTimeout(raise, 1)),
  exec: (file: string) => promisify(execFile)("sh", sleeper(file)),
  execSync: (file: string) => execFileSync("sh", sleeper(file)),
  spawn: (file: string) => once(spawn("sh", sleeper(file)), "exit").then(raise),
  reads: (file: string) => json(spawn("sh", sleeper(file)).stdout),
  async timesOut(file: string, job: Job) {
    await gate(file, job);
    await promisify(execFile)("sleep", ["600"], { timeout: 1 });
  },
  async timesOutSync(file: string, job: Job) {
    await gate(file, job);
    execFileSync("sleep", ["600"], { timeout: 1 });
  },
};

export default function handler({ what, file }: Task, job: Job): unknown {
  if (isBroken) raise();
  return handlers[what](file, job);
}

if (isMainThread) {
  const { listens, staysAfterRun, ...options } = JSON.parse(String(process.argv[2]));
  if (listens) process.on(listens, () => writeSync(1, `${process.listenerCount("uncaughtException")}\n`));
  process.on("SIGUSR2", raise);
  const onError = (error: unknown, job: Job): void => console.error(`onError ${job.id}:`, (error as Error).stack);
  await new Worker(new Kelpie({ requestTimeout: "1m" }), { lease: "1h", heartbeat: 20, onError, ...options })
    .handle(defineJob<Task>("work", { queue: "q" }), handler, { retryOn: [] })
    .handleMany(defineJob("rows", { queue: "q" }), { size: 2, wait: "1m" }, async (jobs, { signal }) => {
      const soon = sleep(1);
      for (const _ of jobs) void soon.then(raise); // a forgotten await
      await once(signal, "abort");
      await sleep(1); // other work
    })
    .handle(defineJob("thread", { queue: "q", keepResult: true }), new URL(import.meta.url), { retryOn: () => false })
    .run();
  if (!staysAfterRun) process.exit(0);
}
