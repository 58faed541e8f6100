import assert from "node:assert/strict";
import { test } from "node:test";
import { Discard, defineJob } from "@kelpiehq/client";
import { type DrainOptions, TestKelpie } from "@kelpiehq/client/testing";
import { type Job, Worker } from "@kelpiehq/client/worker";

const work = defineJob<unknown>("work", { keepResult: true });

async function run(handler: (job: Job, kelpie: TestKelpie) => unknown, options: DrainOptions = { overlap: true }) {
  const kelpie = new TestKelpie();
  await kelpie.enqueue(work);
  const worker = new Worker(kelpie, { onError: () => {} }).handle(work, (_, job) => handler(job, kelpie));
  await kelpie.drain(worker, options);
  return { kelpie, job: kelpie.jobs(work)[0] ?? assert.fail() };
}

test("only overlap catches a handler that looks and then acts, also after a wait", async () => {
  const cases: [DrainOptions, number][] = [
    [{ twice: true }, 1],
    [{ overlap: true }, 2],
    [{ overlap: true, twice: true }, 2],
    [{ overlap: true, timeOutWaits: true }, 2],
  ];
  for (const [options, want] of cases) {
    let booked = 0;
    await run(async (job) => {
      if (options.timeOutWaits) await job.waitFor("paid", "1h");
      if (booked > 0) return;
      await job.sleep(5);
      booked++;
    }, options);
    assert.equal(booked, want, JSON.stringify(options));
  }
});

test("the saves, lines and outcome of the lower fence do not count", async () => {
  const called: number[] = [];
  const stops: unknown[] = [];
  const { job } = await run(async (job) => {
    job.log(`fence ${job.fence}`);
    const pay = () => {
      called.push(job.fence);
      return job.fence;
    };
    return job.once("pay", pay).catch(({ reason }) => stops.push(reason));
  });
  assert.deepEqual([called, stops], [[1, 2], ["lost"]]);
  assert.deepEqual([job.runs, job.result, job.saved, job.log], [2, 2, { pay: 2 }, ["fence 2"]]);

  const discarded = await run(({ fence }) => fence === 1 && Promise.reject(new Discard("stale")));
  assert.deepEqual([discarded.job.state, discarded.job.errors], ["completed", []]);
});

test("a cancel stops both attempts, and an idempotency key holds between them", async () => {
  const { kelpie, job } = await run(async (job, kelpie) => {
    await kelpie.enqueue("mail", 1, { idempotencyKey: "k" });
    await kelpie.job(work, job.id).cancel();
    await job.sleep("1h");
  });
  assert.deepEqual([job.state, kelpie.jobs("mail").length], ["cancelled", 1]);
});

test("a job with one attempt runs alone, also if only its definition says so", async () => {
  const kelpie = new TestKelpie();
  await kelpie.enqueue(work, 0, { maxAttempts: 1 });
  await kelpie.enqueue("single");
  const worker = new Worker(kelpie).handle(work, () => {}).handle(defineJob("single", { maxAttempts: 1 }), () => {});
  await kelpie.drain(worker, { overlap: true });
  assert.equal(
    kelpie
      .jobs()
      .map(({ runs }) => runs)
      .join(),
    "1,1",
  );
});
