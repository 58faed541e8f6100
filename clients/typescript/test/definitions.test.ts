// What a definition sets holds for its jobs, however they were enqueued.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, type JobOptions, Kelpie } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";

const answer = defineJob<string, unknown>("answer", { maxAttempts: 7, timeout: "2h" });

function workerOf(kelpie: Kelpie): Worker {
  const worker = new Worker(kelpie, { manageProcess: false });
  worker.handle(answer, (how, job) => ({ two: 2, large: "x".repeat(70_000), attempts: job.maxAttempts })[how]);
  return worker;
}

test("a caller who asks for the result gets it", { skip }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), requestTimeout: "1m", retryFor: "1m" });
  const worker = workerOf(kelpie);
  const ask = (how: string, options?: JobOptions) => kelpie.enqueue("answer", how, { keepResult: true, ...options });
  void worker.run();
  try {
    assert.equal(await (await ask("two")).result(), 2);
    assert.equal(await (await kelpie.enqueue(answer, "two", { keepResult: true })).result(), 2);
    assert.equal(await (await ask("attempts")).result(), 7);
    assert.equal(await (await ask("attempts", { maxAttempts: 3 })).result(), 3);
    const large = await ask("large");
    await assert.rejects(large.result(), { name: "ResultNotKept", message: /over the limit of 64 KiB/ });
    assert.equal(await large.state(), "completed");
    assert.equal(await (await kelpie.enqueue("answer", "two", { retention: "1m" })).result(), undefined);
  } finally {
    await worker.close();
  }
});

test("the test kit applies the definition", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueue("answer", "attempts", { keepResult: true });
  await kelpie.drain(workerOf(kelpie));
  assert.equal(await job.result(), 7);
});
