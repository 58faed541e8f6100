// Handlers of many jobs in a TestKelpie.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Discard, defineJob, Snooze } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { type Job, type ManyHandler, Worker } from "@kelpiehq/client/worker";

const double = defineJob<number, number>("double", { keepResult: true });

/** Enqueues the numbers below `count`. A call has up to three, and would wait a minute for them. */
async function setUp(count: number, handler: ManyHandler<number, number> = () => {}) {
  const kelpie = new TestKelpie();
  for (let n = 0; n < count; n++) await kelpie.enqueue(double, n);
  const calls: string[] = [];
  const worker = new Worker(kelpie, { onError() {} }).handleMany(double, { size: 3, wait: "1m" }, (jobs, call) => {
    calls.push(jobs.map(({ data }) => data).join(""));
    return handler(jobs, call);
  });
  const states = () => kelpie.jobs().map(({ state }) => state);
  return { kelpie, worker, calls, states };
}

const quick = { timeout: 20_000 };

test("drain gives the due jobs together, and each its own result", quick, async (t) => {
  t.mock.timers.enable();
  const { kelpie, worker, calls } = await setUp(4, (jobs) => {
    for (const job of jobs) job.write(`out ${job.data}`);
    return jobs.map(({ data }) => 2 * data);
  });
  await kelpie.enqueue(double, 4, { delay: "1h" });
  await kelpie.drain(worker);
  assert.deepEqual(calls, ["012", "34"]);
  assert.deepEqual(
    kelpie.jobs().map(({ result, output }) => [result, output]),
    [0, 1, 2, 3, 4].map((n) => [2 * n, `out ${n}`]),
  );
});

test("a job that fails its calls is the only dead one", quick, async () => {
  const { kelpie, worker, calls, states } = await setUp(4, (jobs) => {
    if (jobs.some(({ data }) => data === 1)) throw new Discard("bad");
  });
  await kelpie.drain(worker);
  assert.deepEqual(calls, ["012", "012", "0", "1", "2", "3"]);
  assert.deepEqual(states(), ["completed", "dead", "completed", "completed"]);
});

test("a snoozed job waits for the next drain", quick, async () => {
  const { kelpie, worker, calls, states } = await setUp(4, (jobs) => jobs.map(({ data }) => data || new Snooze("1h")));
  await kelpie.drain(worker);
  assert.deepEqual(calls, ["012", "3"]);
  assert.equal(states()[0], "delayed");
});

test("a call waits for slow middleware, but not for a job that ends there", quick, async () => {
  const { kelpie, worker, calls, states } = await setUp(3);
  worker.use(async ({ data }, next) => {
    for (let turn = 0; turn < 3 * Number(data); turn++) await new Promise(setImmediate);
    if (data === 2) throw new Discard("no");
    await next();
  });
  await kelpie.drain(worker);
  assert.deepEqual([calls, states()], [["01"], ["completed", "completed", "dead"]]);
});

test("an ordered group has one job in a call", quick, async () => {
  const { kelpie, worker, calls } = await setUp(0);
  for (const [n, group] of [..."aab"].entries()) await kelpie.enqueue(double, n, { group, order: "strict" });
  await kelpie.drain(worker);
  assert.deepEqual(calls, ["02", "1"]);
});

for (const options of [{ twice: true }, { overlap: true }]) {
  test(`${Object.keys(options)} repeats whole calls`, quick, async () => {
    const { kelpie, worker, calls, states } = await setUp(2);
    await kelpie.drain(worker, options);
    assert.deepEqual(calls, ["01", "01"]);
    assert.deepEqual(states(), ["completed", "completed"]);
  });
}

test("saves and waits explain why they cannot work", quick, async () => {
  const { kelpie, worker, states } = await setUp(1, ([first]) => {
    const job = first as unknown as Job;
    const uses = [() => job.save("a", 1), () => job.load("a"), () => job.once("a", () => 1), () => job.waitFor("a", 1)];
    for (const use of uses) assert.throws(use, /handler of many jobs cannot use .* its call is shared/);
  });
  await kelpie.drain(worker);
  assert.deepEqual(states(), ["completed"]);
});
