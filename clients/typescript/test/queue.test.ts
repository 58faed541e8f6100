import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Discard, defineJob, Forbidden, JobGone, Kelpie, OutcomeUnknown } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";

const timeout = 120_000;
const patient = { requestTimeout: "1m", retryFor: "1m" };
const mail = defineJob<string>("mail", { queue: "mail", keepResult: true });
const sms = defineJob<string>("sms", { queue: "mail", keepResult: true });

/** A client whose node gives these answers. */
function answering(...answers: [status: number, body: object][]): Kelpie {
  const fetch = async (): Promise<Response> => {
    const [status, body] = answers.shift() ?? assert.fail("one call too many");
    const type = status < 400 ? "application/json" : "application/problem+json";
    return new Response(JSON.stringify(body), { status, headers: { "content-type": type } });
  };
  return new Kelpie({ url: "http://node.invalid", fetch, retryFor: 0 });
}

test("a queue is limited, paused, counted and retried", { skip, timeout }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), ...patient });
  const queue = kelpie.queue(mail);
  await assert.rejects(queue.counts(), { status: 404 });
  await assert.rejects(queue.pause(), { status: 404 });
  await queue.limit(2);
  await queue.pause();
  const jobs = await kelpie.enqueueMany([mail.request("no box"), mail.request("full"), sms.request("full")]);
  await kelpie.enqueue(mail, "later", { delay: "1h" });
  assert.deepEqual(await queue.counts(), { waiting: 3, delayed: 1, active: 0, dead: 0, paused: true, limit: 2 });

  const fail = (why: string): Promise<never> => Promise.reject(new Discard(why));
  const worker = new Worker(kelpie, { manageProcess: false, onError: () => {} }).handle(mail, fail).handle(sms, fail);
  const running = worker.run();
  await queue.resume();
  await Promise.allSettled(jobs.map((job) => job.result()));
  await worker.close();
  await running;
  await queue.limit(0);
  assert.deepEqual(await queue.counts(), { waiting: 0, delayed: 1, active: 0, dead: 3, paused: false, limit: 0 });

  assert.equal(await queue.retryDead({ kind: "mail", error: "full" }), 1);
  assert.equal(await kelpie.queue("mail").retryDead({ over: "1h" }), 2);
  assert.equal(await queue.retryDead(), 0);
});

test("a handle reads the progress of a running job", { skip, timeout }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), ...patient });
  const job = await kelpie.enqueue(mail, "a");
  assert.equal(await job.progress(), undefined);
  const worker = new Worker(kelpie, { manageProcess: false }).handle(mail, async (_, attempt) => {
    attempt.progress(40, "page 4");
    while (!(await job.progress())) await sleep(20);
    return job.progress();
  });
  t.after(() => worker.close({ force: true }));
  void worker.run();
  assert.deepEqual(await job.result(), { percent: 40, text: "page 4" });
  await worker.close();
  await assert.rejects(kelpie.job(mail, "unknown").progress(), JobGone);
});

test("an answer that hides the progress, or a retry that stops, is an error", async () => {
  await assert.rejects(
    answering([200, { state: "active" }])
      .job(mail, "a")
      .progress(),
    Forbidden,
  );
  const stopped = answering([200, { jobs: 9 }], [200, { done: 4, complete: false, error: "the node stops" }]);
  await assert.rejects(stopped.queue("mail").retryDead(), /has stopped after 4 jobs: the node stops/);
  await assert.rejects(
    answering([200, { jobs: 9 }], [502, {}])
      .queue("mail")
      .retryDead(),
    OutcomeUnknown,
  );
});

test("wrong arguments reach no node", async () => {
  const queue = answering().queue("mail");
  for (const limit of [-1, 1.5, Number.NaN, undefined])
    await assert.rejects(queue.limit(limit as number), /limit .*: must be/);
  await assert.rejects(queue.retryDead({ kind: "" }), /kind "": leave it out/);
  await assert.rejects(queue.retryDead({ kinds: "a" } as never), /unknown option kinds/);
  assert.throws(() => answering().queue(""), /queue "": must be/);
});
