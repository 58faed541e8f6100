// Metadata and its hooks. The suite in ../conformance also has real nodes of release 1.4.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { defineJob, type EnqueueHook, type EnqueueManyError, Kelpie, Outbox, Step } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";
import { type Exchange, serve } from "./fake-node.js";

const mail = defineJob<unknown>("mail", { queue: "q", keepResult: true, meta: { team: "post", tenant: "none" } });
const requestId = new AsyncLocalStorage<string>();
const tag: EnqueueHook = ({ meta }) => {
  meta.request_id ??= requestId.getStore();
};
const linesOf = ({ text }: Exchange) =>
  text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));

test("the pairs of definition, call and hooks reach middleware and handler in each attempt", async () => {
  const hooked: unknown[] = [];
  const kelpie = new TestKelpie().onEnqueue(tag).onEnqueue(({ kind, queue, data, meta }) => {
    hooked.push([kind, queue, data]);
    delete meta.team;
  });
  await Promise.all([
    requestId.run("r1", () => kelpie.enqueue(mail, 1, { meta: { tenant: "acme" } })),
    requestId.run("r2", () =>
      kelpie.enqueueMany([mail.request(2, { meta: { request_id: "own" } }), { kind: "other" }]),
    ),
  ]);
  await kelpie.enqueue("other");
  assert.deepEqual(hooked.slice(0, 3), [
    ["mail", "q", 1],
    ["mail", "q", 2],
    ["other", "default", undefined],
  ]);
  assert.deepEqual(
    kelpie.jobs("other").map(({ meta }) => meta),
    [{ request_id: "r2" }, undefined],
  );
  assert.deepEqual(mail.options.meta, { team: "post", tenant: "none" });

  const seen: unknown[] = [];
  const worker = new Worker(kelpie, { onError: () => {} })
    .use((job, next) => seen.push(job.meta.request_id) && next())
    .handle(mail, (_, job) => (job.attempt === 1 ? assert.fail() : job.meta));
  await kelpie.drain(worker);
  assert.deepEqual(seen.sort(), ["own", "own", "r1", "r1"]);
  assert.deepEqual(kelpie.jobs(mail).find(({ data }) => data === 1)?.result, { tenant: "acme", request_id: "r1" });
});

test("a hook runs for each step of a flow and each row of an outbox", async () => {
  const kelpie = new TestKelpie().onEnqueue(tag);
  const steps = [Step.job("a", { kind: "a" }), Step.batch("b", mail, [1], { meta: { tenant: "acme" } })];
  for (const id of ["r1", "r2"]) {
    await requestId.run(id, () => kelpie.startFlow(steps, { id }));
    const want = [{ request_id: id }, { team: "post", tenant: "acme", request_id: id }, undefined];
    assert.deepEqual(
      kelpie
        .startedFlows()
        .get(id)
        ?.map(({ meta }) => meta),
      want,
    );
  }
  assert.deepEqual((await requestId.run("r3", () => kelpie.enqueueStep("a", { kind: "a" }))).meta, {
    request_id: "r3",
  });
  const outbox = new Outbox("sqlite").onEnqueue(tag);
  assert.equal(requestId.run("r4", () => outbox.insert({ kind: "a" })).args[4], '{"meta":{"request_id":"r4"}}');
  assert.equal(outbox.insert({ kind: "a" }).args[4], null);
});

test("a hook that fails or is async stores no job", async () => {
  const kelpie = new TestKelpie().onEnqueue(({ data }) => assert.notEqual(data, "bad"));
  await assert.rejects(kelpie.enqueue(mail, "bad"), { name: "AssertionError" });
  await assert.rejects(kelpie.enqueueMany([mail.request("bad"), mail.request("good")]), (error: EnqueueManyError) => {
    return error.outcomes[0] instanceof assert.AssertionError;
  });
  await assert.rejects(kelpie.onEnqueue(async () => assert.fail()).enqueue(mail, 1), /must not be async/);
  assert.deepEqual(
    kelpie.jobs().map(({ data }) => data),
    ["good"],
  );
});

test("a pair of a hook that does not fit is left out, and the pairs of the call stay", async (t) => {
  const warned = t.mock.method(process, "emitWarning", () => {});
  const metaOf = async (meta: Record<string, string>, hooked: object) => {
    const kelpie = new TestKelpie().onEnqueue((request) => void Object.assign(request.meta, hooked));
    await kelpie.enqueue("a", 1, { meta });
    return kelpie.jobs()[0]?.meta;
  };
  const [long, half] = ["x".repeat(300), "x".repeat(250)];
  const pairs = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, ""]));
  for (let i = 0; i < 2; i++) assert.deepEqual(await metaOf({}, { trace: long, a: "1" }), { a: "1" });
  assert.equal(warned.mock.callCount(), 1);
  assert.match(String(warned.mock.calls[0]?.arguments[0]), /"trace" of an enqueue hook is left out: .*300 bytes/);

  assert.deepEqual(await metaOf({}, { "a b": "", b: "\0", c: [], d: null, e: 17 }), { e: "17" });
  assert.deepEqual(await metaOf({ a: half, b: half }, { c: half, d: "" }), { a: half, b: half, d: "" });
  assert.deepEqual(await metaOf({ a: "own" }, { a: long }), { a: "own" });
  assert.deepEqual(await metaOf({ a: long, b: long }, { a: half, b: half }), { a: half, b: half });
  await assert.rejects(metaOf({ a: long }, { b: "" }), /value of a has 300 bytes/);
  assert.deepEqual(await metaOf({}, pairs(100)), pairs(16));
  assert.equal(warned.mock.callCount(), 20);
});

test("an outbox and a TestKelpie check the limits", async () => {
  const pairs = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, ""]));
  const insert = (meta: unknown) => new Outbox("sqlite").insert({ kind: "a", options: { meta: meta as never } });
  for (const meta of [pairs(16), { ["k".repeat(64)]: "🐕" }, { a: "é".repeat(128), b: "x".repeat(254) }]) insert(meta);
  for (const [meta, error] of [
    [pairs(17), /17 pairs/],
    [{ ["k".repeat(65)]: "" }, /must be 1 to 64/],
    [{ "a b": "" }, /key "a b"/],
    [{ a: "é".repeat(129) }, /value of a has 258 bytes/],
    [{ a: "\0" }, /without NUL/],
    [{ a: "\ud800" }, /must be UTF-8/],
    [{ a: "x".repeat(256), b: "x".repeat(255) }, /have 513 bytes/],
    [{ order: 4711 }, /meta.order: must be a string/],
    [new Map([["a", "b"]]), /must be an object/],
    ["a=b", /must be an object/],
  ] as const) {
    assert.throws(() => insert(meta), error);
    await assert.rejects(new TestKelpie().enqueue("a", 1, { meta: meta as never }), error);
  }
});

test("a repeat with other metadata splits its jobs at the same places", async (t) => {
  const sizes: number[] = [];
  const url = await serve(t, 1, (call) => {
    assert.ok(call.text.length < 1 << 20);
    sizes.push(linesOf(call).length);
    call.reply(200, `${'{"id":"a"}\n'.repeat(linesOf(call).length)}{"stored":1}`, "application/jsonl");
  });
  const kelpie = new Kelpie({ url, requestTimeout: "1m" }).onEnqueue(tag);
  const jobs = Array.from({ length: 1000 }, () => ({ kind: "a", data: "x".repeat(1000) }));
  await kelpie.enqueueMany(jobs);
  await requestId.run("r".repeat(256), () => kelpie.enqueueMany(jobs));
  assert.deepEqual(sizes.slice(2), sizes.slice(0, 2));
});

test("a node keeps the metadata of a schedule, and of a job for a handler in a thread", { skip }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), requestTimeout: "1m" }).onEnqueue(tag);
  const logger = { info: () => {}, warn: () => {}, error: () => {} };
  const worker = new Worker(kelpie, { manageProcess: false, shutdownTimeout: 0, logger });
  void worker.handle(mail, new URL("heavy-handlers.js", import.meta.url)).run();
  try {
    const [job, schedule] = await requestId.run("r1", () =>
      Promise.all([kelpie.enqueue(mail, { what: "meta" }), kelpie.setSchedule("s", "0 0 29 2 *", mail.request())]),
    );
    assert.deepEqual(await job.result(), { ...mail.options.meta, request_id: "r1" });
    assert.deepEqual(schedule.meta, mail.options.meta);
    await assert.rejects(kelpie.enqueue(mail, 1, { meta: { "a b": "" } }), { name: "BadInput", message: /a b/ });
  } finally {
    await worker.close({ force: true });
  }
});
