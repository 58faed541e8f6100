import assert from "node:assert/strict";
import { test } from "node:test";
import { Discard, defineJob } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { type Handler, Worker } from "@kelpiehq/client/worker";

const work = defineJob<unknown>("work", { keepResult: true });

function drainTwice(kelpie: TestKelpie, handler: Handler<unknown, unknown>, definition = work): Promise<void> {
  return kelpie.drain(new Worker(kelpie, { onError: () => {} }).handle(definition, handler), { twice: true });
}

test("only a completed attempt runs again, with a higher fence and its saved values", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueueStep("a", work.request([]));
  const runs: unknown[] = [];
  await drainTwice(kelpie, async (data, job) => {
    runs.push([job.attempt, job.fence, (data as number[]).push(1)]);
    if (job.attempt === 1) throw new Error("boom");
    return [await job.once("first", () => job.fence), job.fence];
  });
  assert.deepEqual(runs, [
    [1, 1, 1],
    [2, 2, 1],
    [2, 3, 1], // after the lost save
    [2, 4, 1],
  ]);
  assert.deepEqual([job.state, job.runs, job.result], ["completed", 4, [3, 4]]);
});

test("the outcome of the second run counts", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueue(work);
  await drainTwice(kelpie, (_, { fence }) => {
    if (fence > 1) throw new Discard("the invoice exists");
  });
  await assert.rejects(job.result(), /is dead: .*the invoice exists/);

  const step = await kelpie.enqueueStep("a", work.request(), { addsTo: "b" });
  await drainTwice(kelpie, (_, job) => job.add("b", job.fence));
  assert.deepEqual(step.added, [{ step: "b", data: 4 }]);
});

test("a job with one attempt runs once, and so does a cancelled one", async () => {
  const kelpie = new TestKelpie();
  await kelpie.enqueue(work, 0, { maxAttempts: 1 });
  await kelpie.enqueue(work, "cancel");
  await drainTwice(kelpie, (data, { id }) => data && kelpie.job(work, id).cancel());
  await kelpie.enqueue("single");
  await drainTwice(kelpie, () => {}, defineJob<unknown>("single", { maxAttempts: 1 }));
  const ends = kelpie.jobs().map(({ state, runs }) => `${state} ${runs}`);
  assert.deepEqual(ends, ["completed 1", "cancelled 1", "completed 1"]);
});

test("an idempotency key keeps the second run from enqueueing again", async () => {
  const kelpie = new TestKelpie();
  const mail = defineJob<string>("mail");
  await kelpie.enqueue(work);
  await drainTwice(kelpie, async () => {
    await kelpie.enqueue(mail, "plain");
    await kelpie.enqueue(mail, "key", { idempotencyKey: "k" });
  });
  const ways = kelpie.jobs(mail).map(({ data }) => data);
  assert.deepEqual(ways, ["plain", "key", "plain"]);
});
