// The output of jobs in a TestKelpie. The suite in ../conformance tests it with real nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, type JobHandle, RetryIn } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";

const answer = defineJob<number>("answer", { keepResult: true });

async function drained(fails: number, maxAttempts: number) {
  const kelpie = new TestKelpie();
  const worker = new Worker(kelpie).handle(answer, (data, job) => {
    job.write(`attempt ${job.attempt}: `);
    job.write("grün");
    if (job.attempt <= data) throw new RetryIn(0);
  });
  const handle = await kelpie.enqueue(answer, fails, { maxAttempts });
  await kelpie.drain(worker);
  return { kelpie, handle };
}

async function follow(handle: JobHandle, texts: string[] = []) {
  for await (const part of handle.output()) texts.push(part.text);
  return texts;
}

test("a TestKelpie has the output of the last attempt", async () => {
  const { kelpie, handle } = await drained(1, 2);
  assert.deepEqual(await follow(handle), ["attempt 2: grün"]);
  assert.equal(kelpie.jobs()[0]?.output, "attempt 2: grün");
});

test("the output outlasts a wait, but no failure", async () => {
  for (const [fails, want] of ["run 1, run 1, ", "run 2, "].entries()) {
    const kelpie = new TestKelpie();
    const worker = new Worker(kelpie).handle(answer, async (data, job) => {
      job.write(`run ${job.attempt}, `);
      await job.waitFor("go", "1h");
      if (job.attempt <= data) throw new RetryIn(0);
    });
    const handle = await kelpie.enqueue(answer, fails);
    await kelpie.drain(worker);
    await handle.signal("go", true);
    await kelpie.drain(worker);
    assert.deepEqual(await follow(handle), [want]);
  }
});

test("the loop ends as the result does", async () => {
  const { handle } = await drained(1, 1);
  const texts: string[] = [];
  await assert.rejects(follow(handle, texts), { name: "JobDead" });
  assert.deepEqual(texts, ["attempt 1: grün"]);
});

test("a job without keepResult can be followed if it writes", async () => {
  const kelpie = new TestKelpie();
  const say = defineJob<string>("say");
  const loud = await kelpie.enqueue(say, "hello");
  const silent = await kelpie.enqueue(say, "");
  await kelpie.drain(new Worker(kelpie).handle(say, (text, job) => job.write(text)));
  assert.deepEqual(await follow(loud), ["hello"]);
  await assert.rejects(follow(silent), { name: "ResultNotKept" });
});
