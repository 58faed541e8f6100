// A once beside waits, failures and limits, and the warnings of an attempt.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { defineJob, EnqueueManyError, QueueFull, Snooze } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { type Job, Worker } from "@kelpiehq/client/worker";
import { z } from "zod";
import { internal, SimulatedJob } from "./simulated-job.js";
import { leased, Site } from "./site.js";

type Handler = (job: Job) => Promise<unknown>;

const ignore = (): void => {};
const never = (): Promise<never> => new Promise(ignore);
const namesOf = ({ saved }: SimulatedJob): string => [...saved.values.keys()].join();

test("a wait lets a chain of once finish, in either order", async () => {
  for (const isWaitFirst of [true, false]) {
    const sim = new SimulatedJob();
    const ask: Handler = (job) => job.once("draft", () => sim.sleep(5)).then(() => job.once("ask", () => sim.sleep(5)));
    const wait: Handler = (job) => job.waitFor("approved", "1h");
    const end = await sim.attempt((job) => Promise.all(isWaitFirst ? [wait(job), ask(job)] : [ask(job), wait(job)]));
    assert.deepEqual([end, namesOf(sim), sim.warnings], ["waits for approved", "draft,ask", []]);
  }
});

test("a wait does not hide the failure of a once beside it", async () => {
  for (const isCleanupSlow of [true, false]) {
    const sim = new SimulatedJob();
    const ask = () => sim.sleep(1).then(() => Promise.reject(new Error("no mail")));
    const end = await sim.attempt((job) =>
      Promise.all([job.once("ask", ask), job.waitFor("approved", "1h")]).finally(() => isCleanupSlow && sim.sleep(1)),
    );
    assert.equal(end, "Error: no mail");
  }
});

test("a nested call does not wait for its parent, also from a pool with another context", async () => {
  const pool = new AsyncResource("pool");
  for (const call of [(f: () => unknown) => f(), (f: () => unknown) => pool.runInAsyncScope(f)]) {
    const sim = new SimulatedJob();
    const end = await sim.attempt((job) =>
      job.once("parent", async () => {
        await job.once("a", () => sim.sleep(60));
        await call(() => job.once("b", ignore));
        await call(() => job.waitFor("go", "1h"));
      }),
    );
    assert.deepEqual([end, namesOf(sim)], ["waits for go", "a,b"]);
    assert.match(sim.warnings.join(), /^the wait for go is inside the function of a once/);
  }
});

test("each early end lets a running function save, and starts no other", async () => {
  for (const error of [new Snooze(1), new Error("boom"), undefined]) {
    const sim = new SimulatedJob();
    const end = await sim.attempt((job) => {
      const chain = job.once("a", () => sim.sleep(5)).then(() => job.once("b", ignore));
      return Promise.race([chain, sim.sleep(1).then(() => error && Promise.reject(error))]);
    });
    assert.deepEqual([end, namesOf(sim)], [String(error ?? "completed"), "a"]);
  }
});

test("a function that hangs holds neither a stopped attempt nor a TestKelpie", async () => {
  const end = await new SimulatedJob().attempt((job) => Promise.all([job.once("a", never), job.waitFor("b", 1)]));
  assert.equal(end, "stopped");
  const kelpie = new TestKelpie();
  const handle = await kelpie.enqueue("work");
  await kelpie.drain(new Worker(kelpie).handle(defineJob("work"), (_, job) => void job.once("a", never)));
  assert.equal(await handle.state(), "completed");
});

test("a once without room makes its job dead before the call", async () => {
  const sim = new SimulatedJob();
  sim.saved.signal("early", "1");
  let calls = 0;
  const send = () => sim.sleep(++calls % 3);
  const end = await sim.attempt((job) => Promise.all(Array.from({ length: 250 }, (_, i) => job.once(`n${i}`, send))));
  assert.match(end, /^Discard: .*200 names.*cursor with save/);
  assert.deepEqual([calls, sim.saved.values.size], [199, 199]);

  const fill: Handler = (job) => job.save("a", "x".repeat((64 << 10) - 5)).then(() => job.once("b", assert.fail));
  assert.match(await new SimulatedJob().attempt(fill), /^Discard: .*64 KiB.*cursor with save/);
});

const warningCases: [name: string, warning: RegExp, handler: Handler][] = [
  [
    "waits in a loop",
    /^.*waits twice for given.*$/,
    async (job) => {
      for (let i = 0; i < 3; i++) await job.waitFor("given", 1);
    },
  ],
  ["waits for two names", /^.*one name at a time$/, (job) => Promise.race([job.waitFor("a", 1), job.waitFor("b", 1)])],
  ["swallows a wait", /^the handler went on.*$/, (job) => job.waitFor("a", 1).catch(ignore)],
  [
    "swallows moves in a loop",
    /^the handler went on.*$/,
    async (job) => {
      for (let i = 0; i < 300; i++) await job.save("a", i).catch(ignore);
      await never();
    },
  ],
  ["saves in finally", /^$/, (job) => job.save("a", 1).finally(() => job.save("b", 1))],
  ["reads a signal in two branches", /^$/, (job) => Promise.all([job.waitFor("given", 1), job.waitFor("given", 1)])],
];
for (const [name, warning, handler] of warningCases) {
  test(`the warnings of a handler that ${name}`, async () => {
    const sim = new SimulatedJob();
    sim.saved.signal("given", "1");
    await sim.attempt(handler, { drainAt: 0 });
    assert.match(sim.warnings.join("\n"), warning);
  });
}

test("a handler in a thread moves at a drain, and its warning reaches both logs", async (t) => {
  const warnings: string[] = [];
  const logger = { info: ignore, error: ignore, warn: (text: string) => warnings.push(text) };
  const module = new URL("saved-handlers.js", import.meta.url);
  const site = await Site.start(t, { logger }, (worker) => worker.handle(defineJob("thread", { queue: "q" }), module));
  for (const lease of ["a", "b"]) {
    await site.deliver(leased(lease, { kind: "thread", options: {}, payload: { catches: true } }));
    (await site.saves.take()).reply(200, { status: "ok", saved: { approved: true }, signals: ["approved"] });
    site.mustStart.clear();
    for (const name of ["fence", "count"]) {
      const save = await site.saves.take();
      assert.equal(save.json<{ name: string }>().name, name);
      save.reply(200, { status: "ok", new: true, move: true });
    }
    assert.deepEqual(await site.settled.take(), { lease, outcome: "released", interrupted: true });
    assert.ok(site.beats.items.some((beat) => beat.lease === lease && /went on/.test(String(beat.log))));
  }
  assert.equal(warnings.filter((text) => text.includes("went on")).length, 1);
});

test("the worker's log names each once whose result is not stored, one time", async () => {
  const { warningsTo } = await internal("worker/saved-io");
  const { SavedWarnings } = await internal("worker/saved-warnings");
  const logged: string[] = [];
  const warn = warningsTo({ warn: (text: string) => logged.push(text) });
  const job = { kind: "work", log: ignore, warn: (warning: object): void => warn(job, warning) };
  for (const name of ["pay", "ship", "pay"]) new SavedWarnings(job).notStored(name, "too large");
  assert.deepEqual(logged.join().match(/once \w+/g), ["once pay", "once ship"]);
});

test("a saved value that changes gives a warning, unless its schema converts it back", async (t) => {
  const warnings: string[] = [];
  const note = ({ message }: Error) => warnings.push(message);
  process.on("warning", note);
  t.after(() => void process.off("warning", note));
  await new SimulatedJob().attempt(async (job) => {
    await job.save("loaded", await job.load("loaded", new Date(0), z.coerce.date()));
    await job.once("typed", () => new Date(0), z.coerce.date());
    await job.once("loose", () => ({ at: new Date(0) }), z.unknown());
  });
  await nextTurn();
  assert.match(warnings.join("\n"), /^job simulated: a Date in the saved value\.at .* as loose, .*schema.*$/);
});

test("the reported error has the message of a full queue, also from a thread", async () => {
  const { describe } = await internal("worker/outcome");
  const { packError, unpackError } = await internal("worker/handler-protocol");
  const full = new QueueFull("queue mail is full");
  const mixed = [new Error("other"), full];
  const wrap = (cause: Error) => new Error("é".repeat(3000), { cause });
  for (const error of [
    full,
    wrap(wrap(wrap(wrap(full)))),
    new EnqueueManyError(mixed, "k"),
    new AggregateError(mixed),
  ]) {
    for (const seen of [error, unpackError(packError(error))]) {
      assert.ok(Buffer.from(describe(seen)).subarray(0, 4096).includes(full.message));
    }
  }
});
