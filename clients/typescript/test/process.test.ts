// Uncaught errors, broken threads, and a SIGTERM for all processes. Each test has a worker in a process of its own.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Inbox } from "./fake-node.js";
import type { Task } from "./process-worker.js";
import { type Entry, LeaseNode, leased, statuses } from "./site.js";

const inThread = { kind: "thread" };

async function until(done: () => unknown): Promise<void> {
  while (!done()) await sleep(10);
}

class Program extends LeaseNode {
  readonly printed = new Inbox<string>();
  readonly folder = mkdtempSync(`${tmpdir()}/kelpie-`);
  stderr = "";
  isLeaving = false;
  child!: ChildProcess;
  exit!: Promise<unknown>;

  static async start(t: TestContext, options: object = {}, flags: string[] = [], more?: object): Promise<Program> {
    const site = new Program();
    site.onBeat = (call) => {
      site.isLeaving ||= call.request.headers["kelpie-leaving"] === "true";
      statuses(call, "ok");
    };
    const file = fileURLToPath(new URL("process-worker.js", import.meta.url));
    const env = { ...process.env, KELPIE_API: String(await site.listen(t)), ...more };
    const child = spawn(process.execPath, [...flags, file, JSON.stringify(options)], { env });
    child.stderr.on("data", (chunk) => {
      site.stderr += chunk;
    });
    createInterface(child.stdout).on("line", site.printed.put);
    site.child = child;
    site.exit = once(child, "close").then(([code]) => code);
    t.after(async () => {
      child.kill("SIGKILL");
      await site.exit;
      rmSync(site.folder, { recursive: true });
    });
    return site;
  }

  async give(id: string, what: Task["what"], more?: object): Promise<void> {
    await this.deliver(leased(id, { payload: { what, file: `${this.folder}/${id}` }, ...more }));
  }

  async run(id: string, what: Task["what"], more?: object): Promise<Entry> {
    await this.give(id, what, more);
    return this.settled.take();
  }

  /** Starts a job that runs until `open`. */
  async hold(id: string, what: Task["what"] = "gate", more?: object): Promise<void> {
    await this.give(id, what, more);
    assert.equal(await this.printed.take(), id);
  }

  open(id: string): Promise<Entry> {
    writeFileSync(`${this.folder}/${id}.go`, "");
    return this.settled.take();
  }

  async programOf(id: string): Promise<number> {
    const file = `${this.folder}/${id}`;
    await until(() => existsSync(file) && readFileSync(file, "utf8").endsWith("\n"));
    return Number(readFileSync(file, "utf8"));
  }

  get replacements(): number {
    return this.stderr.split("replacing a thread").length - 1;
  }

  stop(): Promise<unknown> {
    this.endPolls();
    this.child.kill("SIGTERM");
    return this.exit;
  }
}

test("after an unhandled rejection of an ended attempt the running jobs finish, and the process exits with 1", async (t) => {
  const site = await Program.start(t);
  await site.hold("beside", "gate", { max_attempts: 1 });
  assert.equal((await site.run("signup", "forgetsAwait")).outcome, "completed");
  await until(() => site.isLeaving);
  site.mustStart.clear();
  await site.lease(leased("late"));
  assert.deepEqual(await site.settled.take(), { lease: "late", outcome: "released" });
  assert.equal((await site.open("beside")).outcome, "completed");
  assert.equal(await site.exit, 1);
  assert.match(site.stderr, /unhandled rejection in job signup \(work\).*analytics is down\n +at raise/);
  assert.match(site.stderr, /onError signup: Error: analytics is down\n +at raise/);
});

test("after an uncaught error, the next ordinary failure ends the process", async (t) => {
  const site = await Program.start(t, { stuckTimeout: 10 });
  assert.equal((await site.run("opener", "throwsInCallback")).outcome, "failed");
  assert.equal((await site.run("healthy", "thread")).outcome, "completed");
  await site.hold("beside");
  assert.equal((await site.run("victim", "bad")).outcome, "dead");
  await until(() => site.isLeaving);
  site.endPolls();
  assert.equal((await site.open("beside")).outcome, "completed");
  assert.equal(await site.exit, 1);
  assert.match(site.stderr, /in job opener \(work\), and now another attempt has failed/);
});

test("an uncaught error in a call of many jobs fails them all, and the worker goes on", async (t) => {
  const site = await Program.start(t);
  await site.deliver(leased("a", { kind: "rows" }), leased("b", { kind: "rows" }));
  for (const { outcome, error } of [await site.settled.take(), await site.settled.take()]) {
    assert.equal(outcome, "failed");
    assert.match(String(error), /analytics is down/);
  }
  assert.equal((await site.run("healthy", "thread")).outcome, "completed");
  assert.equal(await site.stop(), 0);
});

test("an uncaught exception outside of a job is logged, and the running jobs finish", async (t) => {
  const site = await Program.start(t);
  await site.hold("beside");
  site.endPolls();
  site.child.kill("SIGUSR2");
  await until(() => site.isLeaving);
  site.child.kill("SIGUSR2");
  await until(() => site.stderr.split("uncaught exception; ").length === 3);
  assert.equal((await site.open("beside")).outcome, "completed");
  assert.equal(await site.exit, 1);
  assert.doesNotMatch(site.stderr, /onError/);
});

test("a job that outlasts the grace after such an error counts a crash", async (t) => {
  const site = await Program.start(t, { shutdownTimeout: 10, concurrency: 1 });
  await site.hold("a");
  site.child.kill("SIGUSR2");
  const { outcome, error } = await site.settled.take();
  assert.equal(outcome, "crashed");
  assert.match(String(error), /uncaught exception: Error: analytics is down/);
  assert.equal(await site.exit, 1);
});

test("an unhandled rejection stops its handler, and fails the attempt when that returns", async (t) => {
  const site = await Program.start(t, { stuckTimeout: "1h" });
  await site.hold("beside", "gate", { max_attempts: 1 });
  await site.hold("a", "forgetsAwaitAndWorks");
  assert.deepEqual(await site.run("b", "thread"), { lease: "b", outcome: "completed" });
  const { lease, outcome, error } = await site.open("a");
  assert.deepEqual([lease, outcome], ["a", "failed"]);
  assert.match(String(error), /^Error: analytics is down\n +at raise/);
  assert.equal((await site.open("beside")).outcome, "completed");
  assert.equal(await site.stop(), 0);
  assert.match(site.stderr, /unhandled rejection in job a \(work\); the attempt fails: Error: analytics is down/);
  assert.equal(site.stderr.split("onError a: ").length, 2);
});

for (const [what, text] of [
  ["throwsInCallback", /analytics is down/],
  ["readsMissing", /ENOENT/],
] as const) {
  test(`a handler that hangs after an uncaught exception loses its slot (${what})`, async (t) => {
    const site = await Program.start(t, { stuckTimeout: "2s", concurrency: 1 });
    const { outcome, error } = await site.run("a", what);
    assert.equal(outcome, "failed");
    assert.match(String(error), text);
    assert.equal((await site.run("a2", "thread", { id: "a" })).outcome, "completed");
    assert.equal(await site.stop(), 0);
  });
}

test("further errors of a failed attempt, and those of its stop, do not end the process", async (t) => {
  const site = await Program.start(t);
  assert.match(String((await site.run("a", "losesAll")).error), /analytics is down/);
  assert.equal((await site.run("b", "thread")).outcome, "completed");
  assert.equal(await site.stop(), 0);
});

test("an attempt keeps its uncaught error through a shutdown", async (t) => {
  const site = await Program.start(t, { stuckTimeout: "1h", shutdownTimeout: 10 });
  await site.give("a", "throwsInCallback");
  await until(() => site.stderr.includes("the attempt fails"));
  assert.equal(await site.stop(), 0);
  assert.match(String(site.settled.items[0]?.error), /analytics is down/);
});

test("an uncaught error after a timeout keeps that outcome, and frees the slot", async (t) => {
  const site = await Program.start(t, { stuckTimeout: "2s", concurrency: 1 });
  const { error } = await site.run("a", "throwsAtStop", { options: { timeout: "100ms" } });
  assert.match(String(error), /^TimedOut/);
  assert.equal((await site.run("b", "thread")).outcome, "completed");
  assert.equal(await site.stop(), 0);
});

test("a handler that has lost its slot does not keep the process alive after a signal", async (t) => {
  const site = await Program.start(t, { stuckTimeout: "2s", staysAfterRun: true });
  assert.equal((await site.run("a", "throwsAndTicks")).outcome, "failed");
  assert.equal(await site.stop(), 0);
});

for (const [listens, listeners] of [
  ["uncaughtException", "1"],
  ["unhandledRejection", "0"],
]) {
  test(`with a listener for ${listens} the worker goes on, and adds none`, async (t) => {
    const site = await Program.start(t, { listens });
    await site.run("a", "forgetsAwait");
    assert.equal(await site.printed.take(), listeners);
    assert.equal((await site.run("b", "thread")).outcome, "completed");
    assert.equal(await site.stop(), 0);
  });
}

test("with --unhandled-rejections=warn the worker goes on", async (t) => {
  const site = await Program.start(t, {}, ["--unhandled-rejections=warn"]);
  await site.run("a", "forgetsAwait");
  await until(() => site.stderr.includes("analytics is down"));
  assert.equal((await site.run("b", "thread")).outcome, "completed");
  assert.equal(await site.stop(), 0);
});

for (const [name, options, env] of [
  ["the mode strict", {}, { NODE_OPTIONS: "--unhandled-rejections strict" }],
  ["manageProcess: false", { manageProcess: false }, {}],
] as const) {
  test(`with ${name} an unhandled rejection ends the process at once`, async (t) => {
    const site = await Program.start(t, options, [], env);
    await site.hold("beside");
    await site.give("a", "forgetsAwait");
    assert.equal(await site.exit, 1);
    assert.doesNotMatch(site.stderr, /onError/);
  });
}

for (const what of ["exec", "execSync", "spawn", "reads"] as const) {
  for (const kind of ["work", "thread"]) {
    test(`a job of kind ${kind} returns if its program from ${what} dies of the stop`, async (t) => {
      const site = await Program.start(t);
      await site.give("a", what, { kind });
      process.kill(await site.programOf("a"), "SIGTERM");
      assert.equal(await site.stop(), 0);
      assert.deepEqual(site.settled.items, [{ lease: "a", outcome: "released", interrupted: true }]);
      assert.doesNotMatch(site.stderr, /onError/);
    });
  }
}

for (const what of ["timesOut", "timesOutSync"] as const) {
  test(`the SIGTERM of a program's own timeout is a failure, also in a stop (${what})`, async (t) => {
    const site = await Program.start(t);
    await site.hold("a", what);
    void site.stop();
    await until(() => site.isLeaving);
    assert.equal((await site.open("a")).outcome, "dead");
  });
}

test("a thread that keeps failing beside a busy one is replaced", async (t) => {
  const site = await Program.start(t);
  await site.hold("beside", "gate", inThread);
  const outcomes = [(await site.run("a", "breaks", inThread)).outcome];
  for (const id of "bcd") outcomes.push((await site.run(id, "thread", inThread)).outcome);
  assert.deepEqual(outcomes, ["dead", "dead", "dead", "completed"]);
  assert.equal((await site.open("beside")).outcome, "completed");
  await site.stop();
  assert.equal(site.replacements, 1);
});

test("a retry and the next jobs prefer a thread that has not failed", async (t) => {
  const site = await Program.start(t);
  await site.hold("beside", "gate", inThread);
  await site.hold("second", "gate", inThread);
  await site.open("beside");
  await site.open("second");
  await site.run("a", "breaks", inThread);
  assert.equal((await site.run("a2", "thread", { ...inThread, id: "a" })).outcome, "completed");
  assert.equal((await site.run("b", "thread", inThread)).outcome, "completed");
});

for (const [name, busy, replacements] of [
  ["of a single thread replace nothing", false, 0],
  ["beside a busy thread cost one replacement", true, 1],
] as const) {
  test(`bad jobs ${name}`, async (t) => {
    const site = await Program.start(t);
    if (busy) await site.hold("beside", "gate", inThread);
    for (let i = 0; i < 20; i++) await site.run(`bad${i}`, "bad", inThread);
    if (busy) await site.open("beside");
    await site.stop();
    assert.equal(site.replacements, replacements);
  });
}
