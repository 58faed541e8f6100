import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import {
  defineJob,
  EnqueueManyError,
  type JobHandle,
  Kelpie,
  type KelpieOptions,
  OutcomeUnknown,
  partition,
} from "@kelpiehq/client";
import { type Exchange, Inbox, serve } from "./fake-node.js";

const resize = defineJob<{ file: string }, string>("resize", { queue: "images", keepResult: true });
const cat = { file: "cat.jpg" };

async function setUp(t: TestContext, options?: KelpieOptions): Promise<{ kelpie: Kelpie; calls: Inbox<Exchange> }> {
  const calls = new Inbox<Exchange>();
  const url = await serve(t, 2, calls.put);
  return { calls, kelpie: new Kelpie({ url, token: "klp_secret", requestTimeout: "1m", retryFor: "1m", ...options }) };
}

/** Answers the next requests, and returns them. */
async function answer(calls: Inbox<Exchange>, ...answers: ((call: Exchange) => void)[]): Promise<Exchange[]> {
  const seen: Exchange[] = [];
  for (const respond of answers) {
    const call = await calls.take();
    seen.push(call);
    respond(call);
  }
  return seen;
}

const stored = (call: Exchange): void => call.reply(201, { id: "1" });
const drop = (call: Exchange): void => call.drop();
const lines =
  (...all: object[]) =>
  (call: Exchange): void =>
    call.reply(200, all.map((line) => `${JSON.stringify(line)}\n`).join(""), "application/jsonl");
const keys = (calls: Exchange[]): Set<unknown> => new Set(calls.map((call) => call.request.headers["idempotency-key"]));

test("an enqueue sends its options, token and trace", async (t) => {
  const { kelpie, calls } = await setUp(t, { traceparent: () => "00-ab-cd-01" });
  const backoff = { type: "constant", delay: 1.5 } as const;
  const job = kelpie.enqueue(resize, cat, { delay: -5, timeout: "1h30m", maxAttempts: 5, backoff, queue: undefined });
  const [call] = (await answer(calls, stored)) as [Exchange];
  assert.equal((await job).id, "1");
  assert.equal(call.request.url, "/v1/queues/images/jobs");
  assert.equal(call.request.headers.authorization, "Bearer klp_secret");
  assert.equal(call.request.headers.traceparent, "00-ab-cd-01");
  assert.deepEqual(call.json(), {
    kind: "resize",
    queue: "images",
    await: true,
    delay: "0ms",
    timeout: "5400000ms",
    max_attempts: 5,
    backoff: "constant",
    backoff_base: "2ms",
    payload: cat,
  });
  assert.doesNotMatch(inspect([kelpie, await job], { depth: null, showHidden: true }), /klp_secret/);
});

test("each failure leads to the next node, with the same key", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const job = kelpie.enqueue(resize, cat);
  const seen = await answer(
    calls,
    drop,
    (call) => call.refuse(429, "too-many-requests"),
    (call) => call.reply(200, "<html>", "text/html"),
    (call) => call.reply(404, "<html>", "text/html"),
    (call) => call.refuse(503, "draining"),
    (call) => call.reply(201, '{"id":'),
    stored,
  );
  assert.equal((await job).id, "1");
  assert.equal(keys(seen).size, 1);
  for (const [i, call] of seen.entries()) assert.notEqual(call.request.headers.host, seen[i - 1]?.request.headers.host);
});

test("in the end the error says whether the job may be stored", async (t) => {
  const { kelpie, calls } = await setUp(t, { retryFor: 20, requestTimeout: 5 });
  const enqueue = async (): Promise<unknown> =>
    kelpie.enqueue(resize, cat, { idempotencyKey: "k" }).catch((error) => {
      // On a slow machine the time can end before a connection is open.
      if (error.name === "Unavailable" && calls.items.length === 0) return enqueue();
      throw error;
    });
  await assert.rejects(enqueue(), { name: "OutcomeUnknown", key: "k" });

  const refused = new TypeError("fetch failed", { cause: { code: "ECONNREFUSED" } });
  const offline = new Kelpie({ retryFor: 0, fetch: () => Promise.reject(refused) });
  await assert.rejects(offline.enqueue(resize, cat), { name: "Unavailable" });
});

test("job-exists is success only after a lost answer", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const exists = (call: Exchange): void => call.refuse(409, "job-exists");
  void answer(calls, drop, exists, exists);
  assert.equal((await kelpie.enqueue(resize, cat, { id: "a" })).id, "a");
  await assert.rejects(kelpie.enqueue(resize, cat, { id: "a" }), { name: "JobExists", message: /unique.*uniqueFor/ });
});

test("a refused token is tried at the other nodes", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const refuse = (call: Exchange): void => call.refuse(401, "unauthorized");
  const host = (call?: Exchange): string => `http://${call?.request.headers.host}`;
  const seen = answer(calls, refuse, stored, stored);
  await kelpie.enqueue(resize, cat);
  await kelpie.enqueue(resize, cat);
  const [bad, good, next] = (await seen).map(host);
  assert.notEqual(bad, good);
  assert.equal(next, good);

  // A busy node has accepted the token, so the call goes on.
  void answer(calls, (call) => call.refuse(429, "queue-full"), refuse, stored);
  await kelpie.enqueue(resize, cat);

  void answer(calls, refuse, refuse);
  const message = `the token was refused by ${good}, ${bad}: it is unauthorized`;
  const refusal = { name: "Unauthorized", status: 401, detail: "it is unauthorized" };
  await assert.rejects(kelpie.enqueue(resize, cat), { ...refusal, message });

  // A node that is down causes no second round.
  void answer(calls, refuse, drop);
  await assert.rejects(kelpie.enqueue(resize, cat), { ...refusal, message: /may have taken effect/ });
});

test("refusals have a type and their detail", async (t) => {
  const { kelpie, calls } = await setUp(t);
  for (const [status, name] of Object.entries({
    403: "Forbidden",
    413: "TooLarge",
    422: "BadInput",
  })) {
    void answer(calls, (call) => call.refuse(Number(status), "wrong"));
    await assert.rejects(kelpie.enqueue(resize, cat), { name, status: Number(status), detail: "it is wrong" });
  }
  void answer(calls, (call) => call.reply(200, { id: "1", differs: true }));
  await assert.rejects(kelpie.enqueue(resize, cat, { idempotencyKey: "used" }), /another payload/);
  await assert.rejects(kelpie.enqueue(resize, { file: "x".repeat(3 << 20) }), { name: "TooLarge" });
});

test("a cut batch is repeated, and each job gets its outcome", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const jobs = [
    resize.request(cat),
    { kind: "a", data: Number.NaN },
    { kind: "b c" },
    resize.request(cat, { id: "own" }),
  ];
  const seen = answer(
    calls,
    lines({ id: "1" }),
    lines({ id: "1" }, { stored: 1, error: "the rest was not read" }),
    lines({ id: "1" }, { error: "wrong kind" }, { id: "own", error: "exists" }, { stored: 1 }),
    (call) => call.refuse(409, "job-exists"),
  );
  const error = await kelpie.enqueueMany<unknown>(jobs).catch((e: unknown) => e);
  assert.ok(error instanceof EnqueueManyError);
  const outcomes = error.outcomes.map((outcome) => (outcome instanceof Error ? outcome.message : outcome.id));
  assert.deepEqual(outcomes, ["1", "NaN is not JSON", "wrong kind", "own"]);
  assert.equal(keys(await seen).size, 1);
});

test("many jobs travel in batches with their own keys", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const echo = (call: Exchange): void => {
    const jobs = call.text.trimEnd().split("\n");
    lines(...jobs.map((job) => ({ id: String(JSON.parse(job).payload) })), { stored: jobs.length })(call);
  };
  const seen = answer(calls, echo, echo);
  const numbers = Array.from({ length: 1500 }, (_, i) => i);
  const handles = await kelpie.enqueueMany(numbers.map((data) => ({ kind: "a", data })));
  assert.deepEqual(
    handles.map(({ id }) => Number(id)),
    numbers,
  );
  assert.equal(keys(await seen).size, 2);
  assert.deepEqual(await kelpie.enqueueMany([]), []);
});

test("result waits on at another node, and names each end", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const job: JobHandle<string> = kelpie.job(resize, "a/b");
  const state = (body: object) => (call: Exchange) => call.reply(200, body);
  const seen = answer(calls, state({ state: "active" }), drop, state({ state: "completed", result: "small.jpg" }));
  assert.equal(await job.result(), "small.jpg");
  assert.equal((await seen)[0]?.request.url, "/v1/queues/images/jobs/a%2Fb?wait=10000ms");

  void answer(
    calls,
    state({ state: "dead", errors: [{ reason: "error", error: "boom" }] }),
    state({ state: "cancelled" }),
    (call) => call.refuse(404, "not-found"),
  );
  await assert.rejects(job.result(), { name: "JobDead", reason: "error", lastError: "boom" });
  await assert.rejects(job.result(), { name: "JobCancelled" });
  await assert.rejects(job.result(), { name: "JobGone" });

  const stop = new AbortController();
  void answer(calls, () => stop.abort(new Error("enough")), state({ state: "waiting" }));
  await assert.rejects(job.result({ signal: stop.signal }), /enough/);
  await assert.rejects(job.result({ timeout: 0 }), { name: "TimeoutError" });
});

test("result fails at once if the job keeps none", async (t) => {
  const { kelpie, calls } = await setUp(t);
  void answer(calls, stored, (call) => call.reply(200, { id: "1", duplicate: true, not_kept: true }));
  await assert.rejects((await kelpie.enqueue("mail")).result(), { name: "ResultNotKept", message: /keepResult/ });
  await assert.rejects((await kelpie.enqueue(resize, cat, { unique: "cat" })).result(), { name: "ResultNotKept" });
});

test("a job that is gone after a lost cancel counts as cancelled", async (t) => {
  const { kelpie, calls } = await setUp(t);
  const gone = (call: Exchange): void => call.refuse(404, "not-found");
  void answer(calls, drop, gone, gone);
  assert.equal(await kelpie.job(resize, "a").cancel(), true);
  await assert.rejects(kelpie.job(resize, "a").cancel(), { name: "JobGone" });
});

test("request repeats a POST only if it has not taken effect", async (t) => {
  const { kelpie, calls } = await setUp(t);
  void answer(
    calls,
    (call) => call.refuse(503, "draining"),
    drop,
    drop,
    (call) => call.reply(200, { queues: [] }),
  );
  await assert.rejects(kelpie.request("POST", "/v1/schedules/a/run"), OutcomeUnknown);
  assert.deepEqual(await kelpie.request("GET", "/v1/queues"), { queues: [] });
});

test("a mistake names its option, and quotes no secret", () => {
  const mistakes: [() => unknown, RegExp][] = [
    [() => new Kelpie({ url: "localhost:9746" }), /^url/],
    [() => new Kelpie({ url: "http://me:secret@localhost" }), /^url(?!.*secret)/],
    [() => new Kelpie({ token: "secret\nx" }), /^token(?!.*secret)/],
    [() => new Kelpie({ ca: "/etc/ca.pem" }), /^ca/],
    [() => new Kelpie({ cert: "-----BEGIN CERTIFICATE-----" }), /^cert and key: give both/],
    [() => new Kelpie({ cert: "-----BEGIN", key: "-----BEGIN secret" }), /^cert and key: must(?!.*secret)/],
    [() => new Kelpie({ proxy: "socks5://me:secret@proxy" }), /^proxy(?!.*secret)/],
    [() => new Kelpie({ headers: { "X-Key": "secret\r\na: b" } }), /^header x-key(?!.*secret)/],
    [() => new Kelpie({ headers: { "Content-Length": "1" } }), /^header content-length/],
    [() => partition("mail", 17 as never), /^queue and key/],
    [() => defineJob("a", { timeout: "5 minutes" }), /^timeout 5 minutes/],
    [() => defineJob("a", { attempts: 3 } as object), /^unknown option attempts.*maxAttempts/],
  ];
  for (const [mistake, message] of mistakes) assert.throws(mistake, { name: "TypeError", message });
});

test("a wrong call is refused before it is sent", async () => {
  const kelpie = new Kelpie({ retryFor: 0, fetch: () => assert.fail("it was sent") });
  await assert.rejects(kelpie.enqueue(resize, cat, 5000 as never), /options: must be an object/);
  await assert.rejects(kelpie.setSchedule("a", "@daily", resize as never), /call its request/);
  await assert.rejects(kelpie.enqueueMany([{ kind: "a", payload: 1 } as never]), /unknown option payload/);
  await assert.rejects(kelpie.request("GET", "/v1/queues", {}), /a GET has none/);
  await assert.rejects(kelpie.job(resize, "..").cancel(), /^TypeError: id "\.\."/);
});

test("partition agrees with the CRC-32 of zlib", () => {
  const keys = ["", "a", "17", "tenant-1", "tenant-2", "Zoë", "🐕", "123456789"];
  assert.deepEqual(
    keys.map((key) => partition("mail", key)),
    [1, 4, 3, 8, 6, 3, 8, 7].map((n) => `mail-${n}of8`),
  );
});

test("KELPIE_CA names a file with a certificate", (t) => {
  t.after(() => delete process.env.KELPIE_CA);
  process.env.KELPIE_CA = "missing.pem";
  assert.throws(() => new Kelpie(), /^TypeError: KELPIE_CA: "missing\.pem" names no file/);
  process.env.KELPIE_CA = "package.json";
  assert.throws(() => new Kelpie(), /PEM file/);
  assert.throws(() => new Kelpie({ ca: "-----BEGIN CERTIFICATE-----" }), /^TypeError: ca has no whole certificate/);
});

test("require returns the same classes as import", () => {
  const require = createRequire(import.meta.url);
  assert.equal(require("@kelpiehq/client").Kelpie, Kelpie);
  assert.ok(new (require("@kelpiehq/client/testing").TestKelpie)() instanceof Kelpie);
});
