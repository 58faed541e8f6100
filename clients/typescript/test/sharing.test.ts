// Concurrent enqueues share a request. The conformance suite checks that with real nodes.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Kelpie, type KelpieOptions } from "@kelpiehq/client";
import { type Exchange, Inbox, serve } from "./fake-node.js";

interface Line {
  payload: string;
  idempotency_key: string;
}

const linesOf = (call: Exchange): Line[] =>
  call.text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));

function replyLines(call: Exchange, ...lines: object[]): void {
  call.reply(200, [...lines, { stored: 0 }].map((line) => JSON.stringify(line)).join("\n"), "application/jsonl");
}

/** Two enqueues are under way, so further ones wait until `next` answers one of them. */
async function busy(t: TestContext, options?: KelpieOptions) {
  const calls = new Inbox<Exchange>();
  const kelpie = new Kelpie({ url: await serve(t, 1, calls.put), requestTimeout: "1m", retryFor: "1m", ...options });
  const enqueue = (data: string, more?: object): Promise<string> =>
    kelpie.enqueue("a", data, more).then(
      ({ id }) => id,
      ({ name }: Error) => name,
    );
  const first = [enqueue("first"), enqueue("second")];
  const held = [await calls.take(), await calls.take()];
  const next = (): Promise<Exchange> => {
    held.pop()?.reply(201, { id: "held" });
    return calls.take();
  };
  const finish = async (): Promise<void> => {
    for (const call of held) call.reply(201, { id: "held" });
    assert.deepEqual(await Promise.all(first), ["held", "held"]);
    assert.deepEqual(calls.items, []);
  };
  /** Answers so many single enqueues, and returns their keys by their payloads. */
  const singles = async (count: number, respond = (call: Exchange) => call.reply(201, { id: call.json().payload })) => {
    const keys: Record<string, unknown> = {};
    for (let i = 0; i < count; i++) {
      const call = await calls.take();
      assert.match(call.request.url ?? "", /^\/v1\/queues\/\w+\/jobs$/);
      keys[call.json<Line>().payload] = call.request.headers["idempotency-key"];
      respond(call);
    }
    return keys;
  };
  return { calls, enqueue, next, singles, finish };
}

test("each caller of a shared request gets its own outcome", async (t) => {
  const { enqueue, next, singles, finish } = await busy(t, { traceparent: () => "00-ab-cd-01" });
  const jobs = [
    enqueue("a"),
    enqueue("b", { idempotencyKey: '"\\' }),
    enqueue("c", { id: "c" }),
    enqueue("d", { id: "d" }),
  ];
  const shared = await next();
  assert.equal(shared.request.url, "/v1/jobs");
  assert.equal(shared.request.headers.traceparent, "00-ab-cd-01");
  assert.equal(linesOf(shared)[1]?.idempotency_key, '"\\');
  replyLines(
    shared,
    { id: "1" },
    { id: "2", differs: true },
    { error: "exists", status: 409 },
    { error: "unknown", status: 504 },
  );
  await singles(2, (call) => call.refuse(409, "job-exists"));
  assert.deepEqual(await Promise.all(jobs), ["1", "BadInput", "JobExists", "d"]);
  await finish();
});

for (const [fault, respond] of Object.entries<(call: Exchange) => void>({
  "a lost answer": (call) => call.drop(),
  "a cut answer": (call) => replyLines(call, { id: "1" }),
  "the 429 of a gateway": (call) => call.reply(429, "<html>", "text/html"),
  "the refusal of a gateway": (call) => call.reply(403, "<html>", "text/html"),
})) {
  test(`after ${fault} each job goes alone, with its key`, async (t) => {
    const { enqueue, next, singles, finish } = await busy(t);
    const jobs = [enqueue("a"), enqueue("b")];
    const shared = await next();
    respond(shared);
    assert.deepEqual(
      await singles(2),
      Object.fromEntries(linesOf(shared).map((line) => [line.payload, line.idempotency_key])),
    );
    assert.deepEqual(await Promise.all(jobs), ["a", "b"]);
    await finish();
  });
}

test("over the limit of the token the jobs stay together, with their keys", async (t) => {
  const { calls, enqueue, next, finish } = await busy(t);
  const jobs = [enqueue("a"), enqueue("b")];
  const refused = await next();
  refused.refuse(429, "too-many-requests");
  const again = await calls.take();
  assert.deepEqual(linesOf(again), linesOf(refused));
  replyLines(again, { id: "a" }, { id: "b" });
  assert.deepEqual(await Promise.all(jobs), ["a", "b"]);
  await finish();
});

test("jobs over the limit of the token fail after retryFor", async (t) => {
  const url = await serve(t, 1, (call) => call.refuse(429, "too-many-requests"));
  const kelpie = new Kelpie({ url, retryFor: 100 });
  const fails = () => assert.rejects(kelpie.enqueue("a", 1), ({ name }) => /^(Unavailable|OutcomeUnknown)$/.test(name));
  await Promise.all(Array.from({ length: 50 }, fails));
});

test("another queue or trace, a large job and a wait for replicas do not wait", async (t) => {
  const { enqueue, singles, finish } = await busy(t);
  const jobs = [{ queue: "other" }, { traceparent: "00-ab-cd-01" }, { waitReplicas: 1 }].map((more) =>
    enqueue("a", more),
  );
  jobs.push(enqueue("x".repeat(100_000)));
  await singles(4);
  await Promise.all(jobs);
  await finish();
});

test("an abort ends only its own enqueue, and withdraws a job that waits", async (t) => {
  const { enqueue, next, singles, finish } = await busy(t);
  const [early, late] = [new AbortController(), new AbortController()];
  const jobs = [enqueue("a", { signal: early.signal }), enqueue("b", { signal: late.signal }), enqueue("c")];
  await Promise.all([enqueue("the others wait by now", { queue: "other" }), singles(1)]);
  early.abort();
  assert.equal(await jobs[0], "AbortError");
  const shared = await next();
  assert.deepEqual(
    linesOf(shared).map(({ payload }) => payload),
    ["b", "c"],
  );
  late.abort();
  assert.equal(await jobs[1], "AbortError");
  replyLines(shared, { id: "b" }, { id: "c" });
  assert.equal(await jobs[2], "c");
  await finish();
});
