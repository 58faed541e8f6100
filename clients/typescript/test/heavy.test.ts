// Handlers that block, start programs or run in a thread. Each test has a worker in a process of its own.

import assert from "node:assert/strict";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker, type WorkerOptions } from "@kelpiehq/client/worker";
import { Inbox } from "./fake-node.js";
import type { Task } from "./heavy-handlers.js";
import { type Entry, LeaseNode, leased, timeout } from "./site.js";

async function until(done: () => unknown): Promise<void> {
  while (!done()) await sleep(20);
}

/** A zombie has ended. */
function isAlive(pid: string): boolean {
  const stat = existsSync("/proc/self")
    ? spawnSync("grep", ["^State", `/proc/${pid}/status`])
    : spawnSync("ps", ["-o", "stat=", "-p", pid]);
  return stat.status === 0 && !String(stat.stdout).includes("Z");
}

class Heavy extends LeaseNode {
  /** The ids of the jobs that have begun to block. */
  readonly blocking = new Inbox<string>();
  readonly cancelled = new Set<string>();
  readonly folder = mkdtempSync(`${tmpdir()}/kelpie-`);
  stderr = "";
  child!: ChildProcess;
  exit!: Promise<[code: unknown, stderr: string]>;

  static async start(t: TestContext, options: WorkerOptions = {}, workers = 1): Promise<Heavy> {
    const site = new Heavy();
    site.onBeat = (call) => {
      const status = (lease: string): string => (site.cancelled.has(lease) ? "cancelled" : "ok");
      const answer = call.json<Entry[]>().map(({ lease }) => ({ lease, status: status(lease) }));
      call.reply(200, answer);
    };
    const program = fileURLToPath(new URL("heavy-worker.js", import.meta.url));
    const env = { ...process.env, KELPIE_API: String(await site.listen(t)) };
    const child = spawn(process.execPath, [program, String(workers), JSON.stringify(options)], { env, detached: true });
    child.stderr.on("data", (chunk) => {
      site.stderr += chunk;
    });
    createInterface(child.stdout).on("line", site.blocking.put);
    site.child = child;
    site.exit = once(child, "close").then(([code, signal]) => [code ?? signal, site.stderr]);
    t.after(async () => {
      child.kill("SIGKILL");
      await site.exit;
      rmSync(site.folder, { recursive: true });
    });
    return site;
  }

  job(id: string, what: Task["what"], more?: object): object {
    return leased(id, { payload: { what, file: `${this.folder}/${id}` }, ...more });
  }

  async inThread(what: Task["what"], more?: object): Promise<Entry> {
    await this.deliver(this.job(`${what}${performance.now()}`, what, { kind: "thread", ...more }));
    return this.settled.take();
  }

  cancel(id: string): void {
    this.mustStart.delete(id);
    this.cancelled.add(id);
  }

  open(id: string): void {
    writeFileSync(`${this.folder}/${id}.go`, "");
  }

  /** Waits until the handler of a job has written its file. */
  async read(id: string): Promise<string> {
    const file = `${this.folder}/${id}`;
    await until(() => existsSync(file) && readFileSync(file).length > 0);
    return readFileSync(file, "utf8").trim();
  }

  /** Returns the outcomes of the next settlements by their leases. */
  async outcomes(count: number): Promise<Record<string, unknown>> {
    const all = await Promise.all(Array.from({ length: count }, () => this.settled.take()));
    return Object.fromEntries(all.map(({ lease, outcome }) => [lease, outcome]));
  }

  stop(): Heavy["exit"] {
    this.endPolls();
    this.child.kill("SIGTERM");
    return this.exit;
  }
}

test("all workers of a process share one thread and one signal listener", async (t) => {
  const site = await Heavy.start(t, {}, 12);
  await until(() => site.polls.items.length === 12);
  await site.deliver(leased("a", { kind: "threads" }));
  assert.equal((await site.settled.take()).result, 1);
  const [code, stderr] = await site.stop();
  assert.equal(code, 0);
  assert.doesNotMatch(stderr, /Warning/);
});

test("while a handler blocks, earlier results go out and later jobs go back", async (t) => {
  const site = await Heavy.start(t);
  await site.deliver(site.job("before", "thread"), site.job("first", "spin"), site.job("behind", "thread", timeout(1)));
  site.mustStart.delete("behind");
  assert.deepEqual(await site.outcomes(2), { before: "completed", behind: "released" });
});

test("a handler that loops for ever is named with its place, and ends the process", async (t) => {
  const site = await Heavy.start(t, { stuckTimeout: 1 });
  await site.deliver(site.job("beside", "hang"), site.job("loop", "spin", timeout(1)));
  await site.blocking.take();
  site.endPolls();
  assert.deepEqual(await site.outcomes(2), { loop: "failed", beside: "released" });
  const [code, stderr] = await site.exit;
  assert.equal(code, 70);
  assert.doesNotMatch(stderr, /debugger|Warning/);
  assert.match(stderr, /job loop \(work\) is stuck: /);
  assert.match(stderr, /onError: TimedOut: .*\n(\s+at .*\n)*\s+at .*spin /);
});

test("onError hears of a job with one attempt that dies with a blocked process", async (t) => {
  const site = await Heavy.start(t, { shutdownTimeout: 1 });
  await site.deliver(site.job("a", "spin", { max_attempts: 1 }));
  await site.blocking.take();
  assert.match((await site.stop())[1], /job a \(work\) is dead: .*onError: JobStopped/s);
});

test("SIGTERM ends a process that a handler blocks", async (t) => {
  const site = await Heavy.start(t, { shutdownTimeout: 1 });
  await site.deliver(site.job("a", "spin", { options: {} }));
  await site.blocking.take();
  assert.equal((await site.stop())[0], 70);
  assert.deepEqual(site.settled.items, [{ lease: "a", outcome: "released", interrupted: true }]);
});

test("a job may block within its time, although its neighbour must stop", async (t) => {
  const site = await Heavy.start(t, { stuckTimeout: 1 });
  await site.deliver(site.job("neighbour", "tidy"), site.job("healthy", "block"));
  await site.blocking.take();
  site.cancel("neighbour");
  await sleep(1500); // the worker would give up after 1 s
  writeFileSync(`${site.folder}/healthy`, "");
  assert.deepEqual(await site.outcomes(2), { healthy: "completed", neighbour: "released" });
  assert.equal((await site.stop())[0], 0);
});

test("a stop ends the programs of its job, and the death of the worker all others", async (t) => {
  const site = await Heavy.start(t);
  await site.deliver(site.job("a", "program"), site.job("b", "program"));
  const [a, b] = [await site.read("a"), await site.read("b")];
  site.cancel("a");
  await until(() => !isAlive(a));
  assert.ok(isAlive(b));
  await until(() => /job a \(work\) must stop, so the worker ends its program sh /.test(site.stderr));
  site.child.kill("SIGKILL");
  await until(() => !isAlive(b));
});

test("a stop ends a program that the handler has started after an await", async (t) => {
  const site = await Heavy.start(t);
  await site.deliver(site.job("beside", "hang"), site.job("a", "lateProgram"));
  const pid = await site.read("a");
  site.cancel("a");
  await until(() => !isAlive(pid));
});

test("a stop spares the program that a limiter has started for another job", async (t) => {
  const site = await Heavy.start(t, { stuckTimeout: 600 });
  await site.deliver(site.job("a", "limitedThenHang"), site.job("b", "limited"));
  await until(() => site.beats.items.some(({ lease, log }) => lease === "b" && log));
  site.open("a");
  await site.read("b");
  site.cancel("a");
  await until(() => site.stderr.includes("is stuck"));
  site.open("b");
  assert.deepEqual(await site.outcomes(1), { b: "completed" });
});

for (const what of ["napWithHelper", "hangWithHelper"] as const) {
  test(`a program that jobs share outlives the stop of the first, but not the worker: ${what}`, async (t) => {
    const site = await Heavy.start(t);
    await site.deliver(site.job("a", what), site.job("b", what), site.job("c", "program"));
    const [helper, , other] = [await site.read("a"), await site.read("b"), await site.read("c")];
    site.cancel("a");
    site.cancel("c"); // its program ends after the wait that the helper has too
    await until(() => !isAlive(other));
    assert.ok(isAlive(helper));
    site.child.kill("SIGKILL");
    await until(() => !isAlive(helper));
  });
}

test("Ctrl-C lets the programs of handlers finish", async (t) => {
  const site = await Heavy.start(t, { shutdownTimeout: "1h" });
  await site.deliver(site.job("a", "gated"), site.job("b", "gated", { kind: "thread" }));
  await Promise.all([site.read("a"), site.read("b")]);
  site.endPolls();
  process.kill(-Number(site.child.pid), "SIGINT");
  for (const id of ["a", "b"]) site.open(id);
  assert.deepEqual(await site.outcomes(2), { a: "completed", b: "completed" });
  assert.equal((await site.exit)[0], 0);
});

test("the programs of a thread end if the worker is killed", async (t) => {
  const kinds: Task["what"][] = process.platform === "linux" ? ["program", "blockingProgram"] : ["program"];
  // On a slow machine the worker can be killed before it has seen a program.
  for (let wait = 400; ; wait *= 2) {
    const site = await Heavy.start(t);
    await site.deliver(...kinds.map((what) => site.job(what, what, { kind: "thread" })));
    const pids = await Promise.all(kinds.map((what) => site.read(what)));
    await sleep(wait);
    site.child.kill("SIGKILL");
    const end = performance.now() + 10 * wait;
    await until(() => !pids.some(isAlive) || performance.now() > end);
    const left = pids.filter(isAlive);
    if (left.length === 0) return;
    spawnSync("sh", ["-c", `kill -9 ${left.join(" ")}`]);
    assert.ok(wait < 3000, "a program has outlived its worker");
  }
});

test("a late error in a thread is logged, and fails no later job", async (t) => {
  const site = await Heavy.start(t, { concurrency: 1 });
  const { result: thread } = await site.inThread("thread");
  await site.deliver(site.job("a", "throwLater", { kind: "thread" }));
  await site.settled.take();
  await site.deliver(site.job("b", "gated", { kind: "thread" }));
  await site.read("b");
  writeFileSync(`${site.folder}/a`, "");
  await until(() => /job a \(thread\) has thrown after its end: Error: too late/.test(site.stderr));
  site.open("b");
  assert.deepEqual(await site.outcomes(1), { b: "completed" });
  assert.notEqual((await site.inThread("thread")).result, thread);
});

test("a handler in a thread has the job and all outcomes", async (t) => {
  const site = await Heavy.start(t);
  const { result: thread } = await site.inThread("thread");
  assert.ok(Number(thread) > 0);
  const { result, hold_group } = await site.inThread("report", { attempt: 2, group: "g" });
  assert.deepEqual([result, hold_group], [2, "5ms"]);
  assert.ok(site.beats.items.some(({ log }) => String(log) === "hello"));
  assert.equal((await site.inThread("discard")).outcome, "dead");
  assert.equal((await site.inThread("snooze")).after, "7ms");
  assert.match(
    String((await site.inThread("fail")).error),
    /^RangeError: boom\n\s+at .*fail .*caused by Error: deeper/s,
  );
  assert.equal((await site.inThread("thread")).result, thread);

  assert.match(String((await site.inThread("exit")).error), /its thread has ended with code 3/);
  assert.ok(Number((await site.inThread("thread")).result) > Number(thread));
  assert.equal((await site.stop())[0], 0);
});

test("a time-out ends the thread of a handler that loops, and frees its slot", async (t) => {
  const site = await Heavy.start(t, { concurrency: 1 });
  // On a slow machine the worker can miss the place.
  for (let tries = 1, error = ""; !/\n\s+at .*spin /.test(error); tries++) {
    assert.ok(tries <= 20, `no place in ${error}`);
    await site.inThread("thread"); // loads the module
    error = String((await site.inThread("spin", timeout(100))).error);
    assert.match(error, /^TimedOut: /);
  }
  assert.equal((await site.inThread("thread")).outcome, "completed");
  const [code, stderr] = await site.stop();
  assert.equal(code, 0);
  assert.match(stderr, /onError: TimedOut: /);
});

test("a cancel lets a handler in a thread tidy up, and ends its programs", async (t) => {
  const site = await Heavy.start(t);
  const programs: Task["what"][] = process.platform === "linux" ? ["program", "blockingProgram"] : ["program"];
  for (const what of programs) {
    await site.deliver(site.job(what, what, { kind: "thread" }));
    const pid = await site.read(what);
    site.cancel(what);
    await until(() => !isAlive(pid));
    await site.settled.take();
  }
  // On a slow machine the thread can end before the handler has had its turn.
  let id = "";
  for (let tries = 1; !id || !existsSync(`${site.folder}/${id}`); tries++) {
    assert.ok(tries <= 20, "no handler has seen its stop");
    id = `tidy${tries}`;
    await site.deliver(site.job(id, "tidy", { kind: "thread" }));
    await until(() => site.beats.items.some(({ lease, log }) => lease === id && log));
    site.cancel(id);
    await site.settled.take();
  }
  assert.equal(await site.read(id), "true cancelled");
  assert.equal((await site.stop())[0], 0);
});

test("a module that does not exist is refused at once", () => {
  const handle = (): Worker => new Worker(new Kelpie()).handle(defineJob("a"), new URL("none.js", import.meta.url));
  assert.throws(handle, /none.js: no such file/);
});
