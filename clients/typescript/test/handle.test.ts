import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { BadInput, defineJob, JobDead, JobGone, Kelpie, OutcomeUnknown } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";
import { type Exchange, Inbox, serve } from "./fake-node.js";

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

async function editAndCopy(kelpie: Kelpie): Promise<void> {
  const validate = (value: unknown) => (typeof value === "number" ? { issues: [{ message: "no" }] } : { value });
  const echo = defineJob("echo.back", { queue: "mail", keepResult: true, schema: { "~standard": { validate } } });
  const worker = new Worker(kelpie, { manageProcess: false }).handle(echo, (data) => inspect(data));
  const stale = await kelpie.enqueue(defineJob<number>("old", { queue: "mial", keepResult: true }), 17);
  await assert.rejects(stale.edit({}), TypeError);
  await assert.rejects(stale.edit({ delay: 1 } as never), TypeError);
  await assert.rejects(stale.edit({ kind: echo, data: 18 }), /does not fit its schema/);
  await assert.rejects(stale.edit({ priority: 10 }), BadInput);

  const data = { n: 2n ** 63n };
  const job = await stale.edit({ kind: echo, data, priority: 0, queue: "mail" });
  assert.deepEqual([job.id, job.queue, await job.state()], [stale.id, "mail", "waiting"]);
  assert.equal(await stale.state(), "waiting");
  const jobs = [job, await job.copy(), await job.copy({ data: null })];
  assert.equal(new Set(jobs.map(({ id }) => id)).size, 3);
  const unique = await kelpie.enqueue(echo, "a", { unique: "key" });
  assert.equal((await unique.edit({ queue: "other" })).queue, "other");
  assert.equal(await unique.cancel(), true);

  if (kelpie instanceof TestKelpie) await kelpie.drain(worker);
  else void worker.run();
  try {
    assert.deepEqual(await Promise.all(jobs.map((each) => each.result())), [inspect(data), inspect(data), "null"]);
    await assert.rejects(job.edit({ priority: 1 }), { status: 409, state: "completed" });
    await assert.rejects(kelpie.job(echo, "none").copy(), JobGone);
  } finally {
    await worker.close();
  }
}

test("a node edits, moves and copies a job", { skip }, async (t) => {
  await editAndCopy(new Kelpie({ url: await startNode(t), ...patient }));
});

test("a TestKelpie edits, moves and copies a job", () => editAndCopy(new TestKelpie()));

test("an edit goes on after a lost answer, but a copy does not", async (t) => {
  const answers: ((call: Exchange) => void)[] = [];
  const url = await serve(t, 2, (call) => answers.shift()?.(call));
  const job = new Kelpie({ url, ...patient }).job(mail, "a");
  const lose = (call: Exchange) => call.reply(502, "", "text/html");
  const accept = (call: Exchange) => call.reply(200, { id: "a", queue: "b" });

  answers.push(lose, accept);
  assert.equal((await job.edit({ queue: "b" })).queue, "b");
  answers.push(lose, (call) => call.refuse(404, "not-found"));
  await assert.rejects(job.edit({ queue: "b" }), OutcomeUnknown);
  answers.push(lose, (call) => call.refuse(409, "wrong-state", { state: "dead" }));
  await assert.rejects(job.edit({ queue: "b" }), { status: 409 });
  answers.push(lose, accept);
  await assert.rejects(job.copy(), OutcomeUnknown);
  assert.deepEqual(answers, [accept]);
});

test("a worker names a kind that waits in its queue", { skip }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), ...patient });
  await kelpie.enqueue(defineJob("Old.Name", { queue: "mail" }));
  const lines = new Inbox<string>();
  const logger = { info: lines.put, warn: lines.put, error: lines.put };
  const worker = new Worker(kelpie, { manageProcess: false, concurrency: 1, logger }).handle(mail, () => {});
  void worker.run();
  try {
    assert.match(await lines.take(), /runs 1 job at a time/);
    assert.equal(await lines.take(), "jobs of kind Old.Name wait, and this worker has no handler for them");
  } finally {
    await worker.close();
  }
});

test("clear also forgets a job that was moved to another queue", async () => {
  const kelpie = new TestKelpie();
  const job = await kelpie.enqueue("send", {});
  await job.edit({ queue: "other" });
  kelpie.clear();
  await assert.rejects(job.edit({ priority: 1 }), JobGone);
});
