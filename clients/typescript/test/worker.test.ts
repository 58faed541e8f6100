import assert from "node:assert/strict";
import { test } from "node:test";
import { Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { type Entry, leased, Site, statuses, stopOf } from "./site.js";

test("it polls for its free slots, and sends the log before the result", async (t) => {
  const site = await Site.start(t, { name: "w", heartbeat: "10m" });
  assert.deepEqual(await site.lease(leased("a")), {
    queues: ["q"],
    kinds: ["work"],
    max: 2,
    wait: "2000ms",
    lease: "3600000ms",
    worker: "w",
    durable: true,
  });
  assert.equal((await site.polls.take()).json().max, 1);
  const { job, resolve } = await site.started.take();
  job.progress(40, "decoded");
  job.log("hello");
  resolve({ n: 1 });
  assert.deepEqual(await site.settled.take(), { lease: "a", outcome: "completed", result: { n: 1 } });
  assert.deepEqual(site.beats.items, [{ lease: "a", progress: { percent: 40, text: "decoded" }, log: ["hello"] }]);
});

test("payloads arrive exactly, and one that is not JSON is dead", async (t) => {
  const site = await Site.start(t, { concurrency: 3 });
  const jobs = [
    leased("a", { payload: "ID" }),
    leased("b", { payload_base64: "" }),
    leased("c", { payload_base64: "/w==" }),
  ];
  (await site.polls.take()).reply(200, JSON.stringify(jobs).replace('"ID"', '{"id":1970670598291982290}'));
  const [a, b] = [await site.started.take(), await site.started.take()];
  assert.deepEqual([a.job.data, b.job.data], [{ id: 1970670598291982290n }, undefined]);
  const { lease, outcome } = await site.settled.take();
  assert.deepEqual([lease, outcome], ["c", "dead"]);
  a.resolve();
  b.resolve();
});

test("cancelled and lost stop the handler, which keeps its slot", async (t) => {
  for (const status of ["cancelled", "lost"]) {
    const site = await Site.start(t);
    await site.lease(leased("a"));
    const started = await site.started.take();
    site.onBeat = (call) => statuses(call, status);
    assert.equal(await stopOf(started), status);
    assert.throws(() => started.job.progress(1), { name: "JobStopped" });
    await assert.rejects(started.job.sleep("1h"), { name: "JobStopped" });
    await site.lease();
    assert.equal((await site.lease()).max, 1);
    started.reject(started.job.signal.reason);
    await site.close();
    assert.equal(site.settled.items.length, status === "cancelled" ? 1 : 0);
  }
});

test("a second attempt starts after the first one has returned", async (t) => {
  const site = await Site.start(t);
  await site.lease(leased("a"));
  const first = await site.started.take();
  await site.lease(leased("b", { id: "a", fence: 2 }));
  assert.equal(await stopOf(first), "lost");
  assert.equal(site.started.items.length, 0);
  first.resolve();
  const second = await site.started.take();
  assert.equal(second.job.fence, 2);
  second.resolve();
});

test("it ends when all slots are stuck", async (t) => {
  const site = await Site.start(t, { concurrency: 1, stuckTimeout: 1 });
  await site.lease(leased("a"));
  const { resolve } = await site.started.take();
  site.onBeat = (call) => statuses(call, "lost");
  assert.match(await site.logged.take(), /job a \(work\) is stuck/);
  resolve();
  await assert.rejects(site.running, /all slots are stuck/);
});

test("it stops handlers when no node answers for a lease", async (t) => {
  const site = await Site.start(t, { lease: 1000 });
  site.onBeat = (call) => call.reply(502, "<html>", "text/html");
  await site.lease(leased("a"));
  const started = await site.started.take();
  assert.equal(await stopOf(started), "unreachable");
  started.reject(started.job.signal.reason);
  assert.equal((await site.settled.take()).outcome, "released");
});

test("it keeps a result and its lease until a node accepts it", async (t) => {
  const site = await Site.start(t);
  site.onSettle = (call) => {
    site.onBeat = (beat) => {
      site.onSettle = (again) => site.accept(again);
      statuses(beat, "ok");
    };
    call.refuse(503, "unavailable");
  };
  await site.lease(leased("a"));
  (await site.started.take()).resolve(7);
  assert.equal((await site.settled.take()).result, 7);
});

test("batches keep their limits, and a refused entry spoils no other", async (t) => {
  const site = await Site.start(t, { concurrency: 150 });
  site.onSettle = (call) => {
    assert.ok(call.json<Entry[]>().length <= 100 && call.text.length < 1 << 20);
    if (call.text.includes("poison")) call.refuse(422, "bad-input");
    else site.accept(call);
  };
  const names = Array.from({ length: 150 }, (_, i) => String(i));
  assert.equal((await site.lease(...names.slice(0, 100).map((name) => leased(name)))).max, 100);
  await site.lease(...names.slice(100).map((name) => leased(name)));
  const started = await Promise.all(names.map(() => site.started.take()));
  for (const [i, { resolve }] of started.entries()) resolve(i === 7 ? "poison" : "x".repeat(i > 120 ? 60_000 : 1));
  const settled = await Promise.all(names.map(() => site.settled.take()));
  assert.deepEqual(
    settled.filter(({ outcome }) => outcome !== "completed").map(({ lease }) => lease),
    ["7"],
  );
});

test("close waits for handlers, and releases a job that has not started", async (t) => {
  const site = await Site.start(t, { concurrency: 3 });
  await site.lease(leased("a"), leased("other"));
  const [first, other] = [await site.started.take(), await site.started.take()];
  await site.lease(leased("b", { id: "a" }));
  await stopOf(first);
  const closed = site.close();
  const { lease, outcome } = await site.settled.take();
  assert.match(`${lease} ${outcome}`, /^b (released|snoozed)$/);
  first.resolve();
  other.resolve();
  await closed;
  assert.equal(site.settled.items.find(({ lease }) => lease === "other")?.outcome, "completed");
});

test("after the shutdown timeout jobs return, unless they may run only once", async (t) => {
  const site = await Site.start(t, { shutdownTimeout: 1 });
  await site.lease(leased("a"), leased("once", { max_attempts: 1 }));
  const started = [await site.started.take(), await site.started.take()];
  const closed = site.close();
  for (const one of started) one.resolve(await stopOf(one)); // that is no success
  await closed;
  assert.deepEqual(
    site.settled.items.map(({ outcome }) => outcome),
    ["released", "failed"],
  );
});

test("a stopped handler that has not used its signal completes", async (t) => {
  const site = await Site.start(t, { concurrency: 3, stuckTimeout: 1 });
  await site.lease(leased("a"));
  const { resolve } = await site.started.take();
  await site.lease(leased("b", { id: "a" }));
  assert.match(await site.logged.take(), /stuck/);
  resolve(7);
  assert.deepEqual(await site.settled.take(), { lease: "a", outcome: "completed", result: 7 });
  (await site.started.take()).resolve();
});

test("it asks for no second suspect", async (t) => {
  const site = await Site.start(t);
  await site.lease(leased("a", { suspect: true }));
  const poll = await site.polls.take();
  assert.equal(poll.json().suspects, false);
  (await site.started.take()).resolve();
  await site.settled.take();
  poll.reply(200, []);
  assert.equal((await site.lease()).suspects, undefined);
});

test("it ends if the node refuses its poll", async (t) => {
  const site = await Site.start(t);
  (await site.polls.take()).refuse(401, "unauthorized");
  await assert.rejects(site.running, { name: "Unauthorized", message: /refused by http:/ });
});

test("wrong options are named together", () => {
  assert.throws(() => new Worker(new Kelpie(), { concurrency: 0, lease: 10 }), /concurrency 0: .*; lease 10 ms: /);
});
