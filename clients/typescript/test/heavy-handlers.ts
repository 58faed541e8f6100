// Handlers for heavy.test.ts. The default export runs in a thread, and picks one by the payload.

import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync, writeSync } from "node:fs";
import { promisify } from "node:util";
import { threadId } from "node:worker_threads";
import { Discard, type Job, JobStopped, Snooze } from "@kelpiehq/client/worker";

export interface Task {
  what: keyof typeof handlers;
  file: string;
}

function wait(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** A shell with a child. Both ignore SIGTERM. The file gets the id of the child. */
const stubborn = (file: string): string[] => ["-c", `trap '' TERM; sleep 600 & echo $! >"$0"; wait`, file];

/** A shell that writes its id to the file, and ends when a second file exists. */
const gated = (file: string): string[] => ["-c", 'echo $$ >"$0"; until [ -e "$0.go" ]; do sleep 0.05; done', file];
const runGated = (file: string): Promise<unknown> => promisify(execFile)("sh", gated(file));

/** Runs one function at a time. Like many libraries, it starts the next one in a callback of the last. */
const line: (() => void)[] = [];
function limit(f: () => Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const next = (): void => {
      line.shift();
      line[0]?.();
    };
    if (line.push(() => void f().then(resolve, reject).finally(next)) === 1) line[0]?.();
  });
}

let helper: ChildProcess | undefined;

/** Starts a program for all jobs at its first use. */
function useHelper(file: string): ChildProcess {
  helper ??= spawn("cat");
  writeFileSync(file, String(helper.pid));
  return helper;
}

const handlers = {
  thread: () => threadId,
  meta: (_: string, job: Job) => job.meta,
  report(_: string, job: Job) {
    job.log("hello");
    job.holdGroup(5);
    return job.attempt;
  },
  discard() {
    throw new Discard("why");
  },
  snooze() {
    throw new Snooze(7);
  },
  fail() {
    throw new RangeError("boom", { cause: new Error("deeper") });
  },
  exit: () => process.exit(3),
  async tidy(file: string, job: Job) {
    job.log("started");
    await job.sleep("1h").catch((error) => writeFileSync(file, `${error instanceof JobStopped} ${error.reason}`));
  },
  spin(_: string, job: Job) {
    writeSync(1, `${job.id}\n`);
    for (;;) wait(10); // leaves the CPU to other tests
  },
  program: (file: string) => once(spawn("sh", stubborn(file)), "exit").then(() => {}),
  gated: (file: string) => runGated(file).then(() => {}),
  async lateProgram(file: string, job: Job) {
    await job.sleep(1);
    execFile("sh", stubborn(file));
    await job.sleep("1h");
  },
  async limited(file: string, job: Job) {
    job.log("in line");
    await limit(() => runGated(file));
  },
  async limitedThenHang(file: string) {
    await limit(() => runGated(file));
    await new Promise(() => {});
  },
  async napWithHelper(file: string, job: Job) {
    useHelper(file);
    await job.sleep("1h");
  },
  async hangWithHelper(file: string) {
    useHelper(file).stdin?.write("work");
    await new Promise(() => {});
  },
  throwLater(file: string) {
    setInterval(() => {
      if (existsSync(file)) throw new Error("too late");
    }, 10);
  },
  blockingProgram: (file: string) => void execFileSync("sh", stubborn(file)),
  /** Blocks in a native call, after an await, until the file exists. */
  async block(file: string, job: Job) {
    await job.sleep(1);
    writeSync(1, `${job.id}\n`);
    execFileSync("sh", ["-c", 'until [ -e "$0" ]; do sleep 0.05; done', file]);
  },
  hang: () => new Promise(() => {}),
};

export default ({ what, file }: Task, job: Job): unknown => handlers[what](file, job);
