// The real SDK of Sentry, with a transport in memory.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { defineJob, Kelpie, Snooze } from "@kelpiehq/client";
import { install } from "@kelpiehq/client/sentry";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import * as Sentry from "@sentry/node";
import { z } from "zod";
import { skip, startNode } from "./dev-node.js";

const events: Sentry.Event[] = [];
Sentry.init({
  dsn: "https://key@sentry.invalid/1",
  defaultIntegrations: false,
  transport: () => ({
    async send([, items]) {
      for (const [{ type }, event] of items) if (type === "event") events.push(event as Sentry.Event);
      return {};
    },
    flush: async () => true,
  }),
});
beforeEach(() => void events.splice(0));

const quiet = { info() {}, warn() {}, error() {} };
const work = defineJob<string>("work", { queue: "q", keepResult: true, maxAttempts: 1 });

test("jobs that run at the same time have their own scopes, also at a time-out", {
  skip,
  timeout: 120_000,
}, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), requestTimeout: "1m", retryFor: "1m" });
  const { promise: met, resolve: meet } = Promise.withResolvers<void>();
  let started = 0;
  const worker = new Worker(kelpie, { manageProcess: false, logger: quiet }).handle(work, async (name, job) => {
    Sentry.setUser({ id: name });
    Sentry.addBreadcrumb({ message: name });
    if (++started === 3) meet();
    await (name === "slow" ? job.sleep("1h") : met);
    throw new Error(name);
  });
  install(worker, Sentry);
  t.after(() => worker.close({ force: true }));
  Sentry.addBreadcrumb({ message: "before" });
  const trace = "a".repeat(32);
  const jobs = [
    await kelpie.enqueue(work, "a", { id: "a", traceparent: `00-${trace}-${"b".repeat(16)}-01` }),
    await kelpie.enqueue(work, "b", { id: "b" }),
    await kelpie.enqueue(work, "slow", { id: "slow", timeout: "1s" }),
  ];
  void worker.run();
  await Promise.allSettled(jobs.map((job) => job.result()));
  await worker.close();
  Sentry.captureMessage("after");
  await Sentry.flush();

  const last = events.pop();
  assert.deepEqual([last?.message, last?.user?.id, last?.tags?.["kelpie.kind"]], ["after", undefined, undefined]);
  events.sort((a, b) => String(a.user?.id).localeCompare(String(b.user?.id)));
  const seen = events.map(({ contexts, user, breadcrumbs, exception, tags, transaction }) =>
    [
      contexts?.kelpie?.id,
      user?.id,
      breadcrumbs?.map(({ message }) => message),
      exception?.values?.[0]?.type,
      tags?.["kelpie.queue"],
      transaction,
    ].join(" "),
  );
  assert.deepEqual(seen, ["a a a Error q work", "b b b Error q work", "slow slow slow TimedOut q work"]);
  const traces = events.map(({ contexts }) => contexts?.trace?.trace_id);
  assert.deepEqual([traces[0], new Set(traces).size], [trace, 3]);
});

test("each failed attempt is sent once and without its payload, and a snooze or a wait is not", async () => {
  const kelpie = new TestKelpie();
  const schema = z.string().refine((text) => text !== "secret", { error: ({ input }) => `bad ${input}` });
  let hooked = 0;
  const worker = new Worker(kelpie, { onError: () => hooked++ }).handle(defineJob("a", { schema }), (what, job) => {
    if (what === "snooze") throw new Snooze(1);
    if (what === "wait") return job.waitFor("go", "1h");
    throw new Error("boom");
  });
  install(worker, Sentry);
  install(worker, Sentry);
  for (const data of ["snooze", "wait", "secret", "secret too"])
    await kelpie.enqueue("a", data, { meta: { a: "secret" } });
  await kelpie.drain(worker);
  await Sentry.flush();
  const seen = events.map(({ exception, contexts }) => `${exception?.values?.[0]?.value} ${contexts?.kelpie?.attempt}`);
  assert.deepEqual(seen.sort(), ["boom 1", "boom 2", "boom 3", "the payload does not fit 1"]);
  assert.equal(hooked, 4);
  assert.doesNotMatch(JSON.stringify(events), /secret/);
});

test("install names a wrong argument", () => {
  assert.throws(() => install(Sentry as never, Sentry), /must be a Worker/);
  assert.throws(() => install(new Worker(new TestKelpie()), undefined as never), /must be the SDK of Sentry/);
});
