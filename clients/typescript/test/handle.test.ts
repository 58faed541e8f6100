import assert from "node:assert/strict";
import { test } from "node:test";
import { BadInput, defineJob, JobDead, JobGone, Kelpie, OutcomeUnknown } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";
import { type Exchange, serve } from "./fake-node.js";

const mail = defineJob<unknown>("mail", { queue: "mail", keepResult: true, maxAttempts: 1 });
const patient = { requestTimeout: "1m", retryFor: "1m" };
const at = new Date(Date.now() + 86_400_000);

async function moveAndRetry(kelpie: Kelpie): Promise<void> {
  let runs = 0;
  const worker = new Worker(kelpie, { manageProcess: false, onError: () => {} });
  worker.handle(mail, () => (++runs === 1 ? assert.fail() : "sent"));
  const job = kelpie.job(mail, "order:17");
  const result = async () => {
    if (kelpie instanceof TestKelpie) await kelpie.drain(worker);
    return job.result();
  };
  await assert.rejects(job.reschedule({ at }), JobGone);
  await assert.rejects(job.retry(), JobGone);

  await kelpie.enqueue(mail, 1, { id: job.id });
  assert.deepEqual(await job.reschedule({ at }), at);
  assert.deepEqual([await job.state(), await job.retry()], ["delayed", false]);
  assert.ok((await job.reschedule({ delay: "2d" })) > at);
  await assert.rejects(job.reschedule({ at: new Date("never") }), BadInput);
  for (const wrong of [undefined, at, {}, { at, delay: 1 }, { priority: 1 }, { delay: "soon" }]) {
    await assert.rejects(job.reschedule(wrong as never), TypeError);
  }
  await job.reschedule({ delay: 0 });
  assert.equal(await job.state(), "waiting");

  if (!(kelpie instanceof TestKelpie)) void worker.run();
  try {
    await assert.rejects(result(), JobDead);
    await assert.rejects(job.reschedule({ at }), { status: 409, state: "dead" });
    assert.deepEqual([await job.retry(), await result(), await job.retry()], [true, "sent", false]);
  } finally {
    await worker.close();
  }
}

test("a node reschedules and retries a job by its id", { skip }, async (t) => {
  await moveAndRetry(new Kelpie({ url: await startNode(t), ...patient }));
});

test("a TestKelpie answers as a node does", () => moveAndRetry(new TestKelpie()));

test("a reschedule goes on to the next node, but a retry with a lost answer does not", async (t) => {
  const answers: ((call: Exchange) => void)[] = [];
  const url = await serve(t, 2, (call) => answers.shift()?.(call));
  const job = new Kelpie({ url, ...patient }).job(mail, "a");
  const lose = (call: Exchange) => call.reply(502, "", "text/html");
  const accept = (call: Exchange) => call.reply(200, { due_at: at });

  answers.push(lose, accept);
  assert.deepEqual(await job.reschedule({ at }), at);
  answers.push(lose, (call) => call.refuse(409, "wrong-state"));
  await assert.rejects(job.reschedule({ delay: 0 }), OutcomeUnknown);
  answers.push(lose, accept);
  await assert.rejects(job.retry(), OutcomeUnknown);
  assert.deepEqual(answers, [accept]);
});
