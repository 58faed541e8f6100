// The way of a job through encoding, schema, middleware and handler, with the test helper.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Discard, defineJob, RetryIn, Snooze } from "@kelpiehq/client";
import { type RecordedJob, TestKelpie } from "@kelpiehq/client/testing";
import { type Handler, Worker, type WorkerOptions } from "@kelpiehq/client/worker";
import { z } from "zod";

const anything = defineJob<unknown>("any", { keepResult: true });
const quiet: WorkerOptions = { onError: () => {} };

async function run(handler: Handler<unknown, unknown>, data?: unknown, options = quiet): Promise<RecordedJob> {
  const kelpie = new TestKelpie();
  await kelpie.enqueue(anything, data);
  await kelpie.drain(new Worker(kelpie, options).handle(anything, handler));
  return kelpie.jobs()[0] as RecordedJob;
}

const throwing = (error: unknown) => (): never => {
  throw error;
};

test("an error spends the attempts, and has type and message before the stack", async () => {
  class MailError extends Error {}
  const seen: number[] = [];
  const job = await run(throwing(new MailError("boom", { cause: new RangeError("deeper") })), null, {
    onError: (_, { attempt }) => seen.push(attempt),
  });
  assert.equal(job.state, "dead");
  assert.deepEqual(seen, [1, 2, 3]);
  assert.match(job.errors[0] ?? "", /^MailError: boom\n {4}at .*\ncaused by RangeError: deeper\n/s);
});

test("an error shows the code of its cause in its first line, and no frames of the worker", async () => {
  const refused = Object.assign(new Error("connect ECONNREFUSED ::1:5432"), { code: "ECONNREFUSED" });
  const loop = new Error("loop");
  loop.cause = loop;
  for (const [error, text] of [
    [new TypeError("fetch failed", { cause: refused }), /^TypeError: fetch failed \(ECONNREFUSED\)\n/],
    [new AggregateError([refused]), /^AggregateError \(ECONNREFUSED\)\n.*caused by Error: connect .*5432/s],
    [new Error(refused.message, { cause: refused }), /^Error: connect ECONNREFUSED ::1:5432\n/],
    [{ code: 5 }, /^Object \(5\)$/],
    [loop, /^Error: loop\n/],
  ] as const) {
    assert.match((await run(throwing(error))).errors[0] ?? "", text);
  }
  const { errors } = await run(function resize() {
    throw new Error("corrupt");
  });
  assert.match(errors[0] ?? "", /^Error: corrupt\n +at resize [^\n]+(\n[^\n]+)?$/);
});

test("Discard, RetryIn, Snooze and other values decide the outcome", async () => {
  for (const [error, state, runs] of [
    [new Discard("never"), "dead", 1],
    [new RetryIn("1h"), "dead", 3],
    [new Snooze(-1), "delayed", 1],
    [Object.create(null), "dead", 3],
    [undefined, "dead", 3],
  ]) {
    const job = await run(throwing(error));
    assert.deepEqual([job.state, job.runs], [state, runs]);
  }
});

test("a result that cannot be stored makes only its job dead", async () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const result of [{ n: Number.NaN }, { n: 1n }, new Map(), cycle, "é".repeat(32 << 10)]) {
    const job = await run(() => result);
    assert.deepEqual([job.state, job.runs], ["dead", 1]);
    assert.match(job.errors[0] ?? "", /the result (is not JSON|has 65538 bytes)/);
  }
  assert.equal((await run(() => "x".repeat((64 << 10) - 2))).state, "completed");
});

test("a job that keeps no result sends none", async () => {
  const kelpie = new TestKelpie();
  const silent = defineJob("silent");
  await kelpie.enqueue(silent);
  await kelpie.drain(new Worker(kelpie).handle(silent, () => Number.NaN));
  assert.equal(kelpie.jobs(silent)[0]?.state, "completed");
});

test("no number changes on its way", async () => {
  const data = {
    id: 1970670598291982290n,
    negative: [-9007199254740993n],
    safe: Number.MAX_SAFE_INTEGER,
    float: 2 ** 60,
    fraction: 0.1 + 0.2,
    text: 'a \\" 1970670598291982290',
  };
  let seen: unknown;
  await run((payload) => {
    seen = payload;
  }, data);
  assert.deepEqual(seen, data);
});

test("a schema converts the payload, and refuses a wrong one at both ends", async () => {
  const kelpie = new TestKelpie();
  const schema = z.object({ at: z.coerce.date(), size: z.number().default(200) });
  const report = defineJob("report", { schema, keepResult: true });
  await assert.rejects(kelpie.enqueue(report, { at: "never" }), { name: "TypeError", message: /schema: at: / });
  const good = await kelpie.enqueue(report, { at: new Date(5) });
  const rounded = await kelpie.enqueue("report", { at: 5, size: 2n ** 60n }, { keepResult: true });
  const warnings: string[] = [];
  const logger = { ...console, warn: (line: string) => warnings.push(line) };
  await kelpie.drain(new Worker(kelpie, { logger }).handle(report, ({ at, size }) => at.getTime() + size));
  assert.equal(await good.result(), 205);
  await assert.rejects(rounded.result(), { name: "JobDead", message: /size: / });
  assert.deepEqual(warnings, [
    `job ${rounded.id} (report) failed in attempt 1 of 3, and is dead: its payload does not fit at "size" (during a deploy it waits instead)`,
  ]);
});

test("middleware runs in order, and need not pass the result on", async () => {
  const kelpie = new TestKelpie();
  const steps: unknown[] = [];
  const worker = new Worker(kelpie).handle(anything, () => steps.push("handler") && "done");
  for (const name of ["outer", "inner"]) {
    worker.use(async (_, next) => {
      steps.push(name);
      steps.push(`${name} ${await next()}`);
    });
  }
  const job = await kelpie.enqueue(anything);
  await kelpie.drain(worker);
  assert.deepEqual(steps, ["outer", "inner", "handler", "inner done", "outer done"]);
  assert.equal(await job.result(), "done");
});

test("a failing onError changes no outcome", async () => {
  const errors: string[] = [];
  const logger = { ...console, error: (line: string) => errors.push(line) };
  const job = await run(throwing(new Discard()), null, { logger, onError: throwing(new Error("hook")) });
  assert.equal(job.state, "dead");
  assert.match(errors.join(), /onError failed.*hook/);
});

test("a job that a handler enqueues continues the trace", async () => {
  const kelpie = new TestKelpie();
  const traces: unknown[] = [];
  const worker = new Worker(kelpie).handle(anything, async (data, job) => {
    traces.push(job.traceparent);
    if (data === "parent") await kelpie.enqueue(anything, "child");
  });
  await kelpie.enqueue(anything, "parent", { traceparent: "00-ab-cd-01" });
  await kelpie.enqueue(anything, "alone");
  await kelpie.drain(worker);
  assert.deepEqual(traces, ["00-ab-cd-01", undefined, "00-ab-cd-01"]);
});

test("the helper records, cancels, and refuses what it does not imitate", async () => {
  const kelpie = new TestKelpie();
  const [first, second] = await kelpie.enqueueMany([anything.request(1, { delay: "1m" }), anything.request(2)]);
  assert.deepEqual(kelpie.jobs(anything)[0]?.fields, { await: true, delay: "60000ms" });
  assert.equal(await second?.cancel(), true);
  const worker = new Worker(kelpie).handle(anything, (_, job) => job.log("hello"));
  await kelpie.drain(worker);
  assert.equal(await first?.cancel(), false);
  assert.deepEqual(
    kelpie.jobs().map(({ state, log }) => [state, log]),
    [
      ["completed", ["hello"]],
      ["cancelled", []],
    ],
  );
  await assert.rejects(kelpie.setSchedule("a", "@daily", anything.request()), /use kelpie dev/);
  await assert.rejects(worker.run(), /drain/);
});

test("a handler sees its group, and the longest hold counts", async () => {
  for (const [options, holds, hold] of [
    [{ group: "t1", order: "strict" }, ["30s", 5], 30_000],
    [{ group: "t1" }, ["2d"], 86_400_000],
    [{ group: "t1" }, [-1], 0],
    [{}, ["30s"], 0],
  ] as const) {
    const kelpie = new TestKelpie();
    await kelpie.enqueue(anything, null, options);
    await kelpie.drain(
      new Worker(kelpie).handle(anything, (_, job) => {
        for (const duration of holds) job.holdGroup(duration);
        return { group: job.group, order: job.order };
      }),
    );
    const [job] = kelpie.jobs();
    assert.deepEqual([job?.fields, job?.result, job?.hold], [{ ...options, await: true }, options, hold]);
  }
});
