// Saved values, waits and signals. The suite in ../conformance has the rules for real nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BadInput, defineJob, JobGone, type JobOptions, TooLarge } from "@kelpiehq/client";
import { type DrainOptions, type RecordedJob, TestKelpie } from "@kelpiehq/client/testing";
import { type Job, JobStopped, JobSuspended, Worker } from "@kelpiehq/client/worker";
import { z } from "zod";
import { leased, Site, type Started } from "./site.js";

type Handler = (job: Job) => unknown;

const anything = defineJob<unknown>("any", { keepResult: true });
const inThread = new URL("saved-handlers.js", import.meta.url);
const ignore = (): void => {};

async function run(handler: Handler, drain?: DrainOptions, options?: JobOptions): Promise<RecordedJob> {
  const kelpie = new TestKelpie();
  await kelpie.enqueue(anything, null, options);
  const worker = new Worker(kelpie, { onError: ignore }).handle(anything, (_, job) => handler(job));
  await kelpie.drain(worker, drain);
  return kelpie.jobs()[0] as RecordedJob;
}

test("a job goes on after moves and a failure, and only the failure spends an attempt", async () => {
  const items: string[] = [];
  const job = await run(
    async (job) => {
      for (let item = await job.load("item", 0); item < 4; item++) {
        if (item === 3 && job.attempt === 1) throw new Error("boom");
        items.push(`${item} in ${job.attempt}`);
        await job.save("item", item + 1);
      }
    },
    { interruptions: 2 },
  );
  assert.deepEqual(items, ["0 in 1", "1 in 1", "2 in 1", "3 in 2"]);
  assert.deepEqual([job.state, job.runs, job.errors.length, job.saved], ["completed", 4, 1, { item: 4 }]);
});

test("a job with one attempt does not move, but can wait", async () => {
  const saving = await run((job) => job.save("a", 1), { interruptions: 1 }, { maxAttempts: 1 });
  assert.deepEqual([saving.state, saving.runs], ["completed", 1]);
  const waiting = await run((job) => job.waitFor("a", "1h"), { timeOutWaits: true }, { maxAttempts: 1 });
  assert.deepEqual([waiting.state, waiting.runs, waiting.result], ["completed", 2, null]);
});

test("a load gets a copy of the last save, also of one that was not awaited", async () => {
  const { result } = await run(async (job) => {
    const value = { list: [2n ** 60n] };
    void job.save("__proto__", value);
    value.list.pop();
    (await job.load("__proto__", value)).list.pop();
    await job.save("null", null);
    return [String((await job.load("__proto__", value)).list), await job.load("null", 1), await job.load("none", 1)];
  });
  assert.deepEqual(result, ["1152921504606846976", null, 1]);
});

test("once gives each attempt the same value, and runs a function again only after it has thrown", async () => {
  let calls = 0;
  const seen: unknown[] = [];
  await run(async (job) => {
    const flaky = () => (++calls === 1 ? Promise.reject(new Error("boom")) : new Date(0));
    const date = await job.once("date", flaky, z.coerce.date()).catch(() => job.once("date", flaky, z.coerce.date()));
    seen.push([date, await job.once("nothing", ignore)]);
    if (job.attempt === 1) throw new Error("again");
  });
  const values = [new Date(0), null];
  assert.deepEqual([calls, seen], [2, [values, values]]);
});

for (const [how, caught] of Object.entries<Handler>({
  returns: () => "half done",
  "throws another error": () => Promise.reject(new Error("wrapped")),
  "saves another value": (job) => job.save("failed", true),
  "calls once": (job) => job.once("refund", () => assert.fail("it must not run")),
})) {
  test(`a move and a wait count if the handler catches them and ${how}`, async () => {
    const job = await run(
      async (job) => {
        try {
          await job.once("a", () => 1);
          return await job.waitFor("approved", "1h");
        } catch {
          return caught(job);
        }
      },
      { interruptions: 1 },
    );
    const { state, waitsFor, runs, errors, saved } = job;
    assert.deepEqual([state, waitsFor, runs, errors, saved], ["delayed", "approved", 2, [], { a: 1 }]);
  });
}

test("a move lets a running once finish, and leaves no unhandled rejection", async () => {
  let calls = 0;
  const job = await run(
    async (job) => {
      const slow = job.once("slow", async () => {
        calls++;
        await nextTurn();
        return "done";
      });
      await job.once("quick", () => 1);
      return slow;
    },
    { interruptions: 1 },
  );
  assert.deepEqual([job.result, job.runs, calls], ["done", 2, 1]);
});

for (const catches of [false, true]) {
  test(`a handler in a thread ${catches ? "catches" : "passes"} moves and waits, and nobody sees an error`, async () => {
    const kelpie = new TestKelpie();
    const seen: unknown[] = [];
    const note = (error: unknown): void => void seen.push(error);
    const worker = new Worker(kelpie, { onError: note, logger: { info: note, warn: note, error: note } })
      .use(async (_, next) => note((await next().catch(note)) instanceof JobSuspended))
      .handle(anything, inThread);
    const job = await kelpie.enqueue(anything, { catches });
    await kelpie.drain(worker, { interruptions: 1 });
    assert.equal(await job.state(), "delayed");
    await job.signal("approved");
    await kelpie.drain(worker, { interruptions: 5 });
    assert.deepEqual(await job.result(), { fence: 1, approval: true, count: 2 });
    assert.deepEqual(seen, [true, true, true, true, false]);
  });
}

test("a signal counts before, during and after the start of its wait", async () => {
  const kelpie = new TestKelpie();
  const waiting = await kelpie.enqueue(anything, null);
  await kelpie.enqueue("approve");
  await waiting.signal("before", 0);
  const worker = new Worker(kelpie)
    .handle(defineJob("approve"), () => waiting.signal("after", { by: "ada" }))
    .handle(anything, async (_, job) => {
      const before = await job.waitFor("before", "1h");
      await waiting.signal("during", false);
      return [before, await job.waitFor("during", "1h"), await job.waitFor("after", "1h")];
    });
  await kelpie.drain(worker);
  assert.deepEqual(await waiting.result(), [0, false, { by: "ada" }]);
});

test("a name has one outcome, and a bad signal is refused", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueue(anything, null, { maxAttempts: 1 });
  await job.signal("a", 1);
  await job.signal("a", 1);
  await assert.rejects(job.signal("a", 2), { status: 409, type: "/problems/signal-exists" });
  await assert.rejects(job.signal("b", null), BadInput);
  await assert.rejects(job.signal("b", "x".repeat(64 << 10)), TooLarge);
  await assert.rejects(job.signal("b", new Map()), TypeError);
  const worker = new Worker(kelpie, { onError: ignore }).handle(anything, async (_, job) => {
    throw new Error(`got ${await job.waitFor("late", "1h")}`);
  });
  await kelpie.drain(worker, { timeOutWaits: true });
  await assert.rejects(job.result(), /got null/);
  await assert.rejects(job.signal("late"), { status: 409, type: "/problems/signal-exists" });

  const cancelled = await kelpie.enqueue(anything, null);
  await cancelled.cancel();
  await assert.rejects(cancelled.signal("a"), JobGone);
});

for (const [cause, handler] of Object.entries<Handler>({
  "NaN is not JSON": (job) => job.save("a", Number.NaN),
  "undefined is not JSON": (job) => job.save("a", undefined),
  "an Error in the saved value": (job) => job.once("a", () => new Error("lost")),
  "64 KiB": (job) => job.save("a", "x".repeat(64 << 10)),
  "200 names": (job) => Promise.all(Array.from({ length: 201 }, (_, i) => job.save(`n${i}`, i))),
  'name "a b": must be': (job) => job.load("a b"),
  'name "": must be': (job) => job.waitFor("", 0),
  "two calls of once": (job) => job.once("a", ignore).then(() => job.once("a", ignore)),
  "name a is used for both": (job) => job.save("a", 1).then(() => job.waitFor("a", 0)),
  "name b is used for both": (job) => job.waitFor("b", 0).then(() => job.save("b", 1)),
  "name c is used for both": (job) => job.waitFor("c", 0).then(() => job.once("c", () => assert.fail("it ran"))),
})) {
  test(`bad input makes the job dead, also if it is caught: ${cause}`, async () => {
    const job = await run((job) => (handler(job) as Promise<unknown>).catch(ignore), { timeOutWaits: true });
    assert.deepEqual([job.state, job.errors.length], ["dead", 1]);
    assert.ok(job.errors[0]?.includes(cause), job.errors[0]);
  });
}

test("a job with addsTo cannot save, and its once does not run", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueueStep("scan", anything.request(null), { addsTo: "resize" });
  const worker = new Worker(kelpie, { onError: ignore });
  await kelpie.drain(worker.handle(anything, (_, job) => job.once("a", () => assert.fail("it ran"))));
  assert.equal(job.state, "dead");
  assert.match(job.errors.join(), /^Discard: cannot save a: a job with adds_to/);
});

test("a value that does not fit its schema fails the attempt", async () => {
  const job = await run(async (job) => {
    await job.save("page", "one");
    return job.load("page", 0, z.number());
  });
  assert.equal(job.errors.length, 3);
  assert.match(job.errors[0] ?? "", /^TypeError: the saved value page does not fit .*a new name.*--from-start/);
});

async function started(site: Site): Promise<Started> {
  await site.deliver(leased("a", { options: {} }));
  const handler = await site.started.take();
  site.mustStart.clear();
  return handler;
}

test("saves go out in order, a repeat has the same number, and the result waits for them", async (t) => {
  const site = await Site.start(t);
  const { job, resolve } = await started(site);
  void job.save("page", 1);
  void job.save("page", 2);
  resolve();
  const bodies: unknown[] = [];
  for (const isAway of [true, false, false]) {
    const call = await site.saves.take();
    bodies.push(call.json());
    assert.deepEqual([site.saves.items, site.settled.items], [[], []]);
    if (isAway) call.refuse(503, "unavailable");
    else call.reply(200, { status: "ok", new: true });
  }
  assert.deepEqual(
    bodies,
    [1, 1, 2].map((number) => ({ lease: "a", number, name: "page", value: number })),
  );
  assert.deepEqual(await site.settled.take(), { lease: "a", outcome: "completed" });
});

test("a stop ends the repeats of a save after one more try", async (t) => {
  const site = await Site.start(t);
  const { job, reject } = await started(site);
  const saved = job.save("page", 1);
  const first = await site.saves.take();
  const closed = site.close(true);
  while (!job.signal.aborted) await nextTurn();
  first.refuse(503, "unavailable");
  void site.saves.take().then((last) => last.refuse(503, "unavailable"));
  await assert.rejects(saved, JobStopped);
  await saved.catch(reject);
  await closed;
  assert.deepEqual(site.saves.items, []);
  assert.deepEqual(await site.settled.take(), { lease: "a", outcome: "released", interrupted: true });
});
