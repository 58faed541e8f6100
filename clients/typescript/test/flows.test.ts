// Steps and their handlers, without a node. The conformance suite runs whole flows.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, FlowExists, Kelpie, Step } from "@kelpiehq/client";
import { type RecordedJob, TestKelpie, type TestStep } from "@kelpiehq/client/testing";
import { type Job, Worker } from "@kelpiehq/client/worker";
import { z } from "zod";
import { serve } from "./fake-node.js";

const schema = z.object({ file: z.string() });
const resize = defineJob("resize", { schema, queue: "images", keepResult: true, retention: "1m", priority: 1 });
const plain = defineJob("plain", { group: "g" });

async function run(step: TestStep, handler: (job: Job) => unknown): Promise<RecordedJob> {
  const kelpie = new TestKelpie();
  const recorded = await kelpie.enqueueStep("here", plain.request(), step);
  await kelpie.drain(new Worker(kelpie, { onError: () => {} }).handle(plain, (_, job) => handler(job)));
  return recorded;
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

test("steps become a flow file", async () => {
  const kelpie = new TestKelpie();
  const steps = [
    Step.job("one", resize.request({ file: "a" }), { addsTo: "many" }),
    Step.batch("many", resize, new Set([{ file: "b" }]).values(), { after: "one", priority: 9 }),
    Step.batch("foreign", "mail", [2n ** 60n, undefined], { inputs: ["one", "many"], when: "ended" }),
  ];
  const { id } = await kelpie.startFlow(steps);
  await assert.rejects(kelpie.startFlow(steps, { id }), FlowExists);
  await kelpie.startFlow(steps, { id: "again" });
  assert.deepEqual(kelpie.startedFlows().get("again"), [
    { step: "one", kind: "resize", queue: "images", priority: 1, adds_to: ["many"], payload: { file: "a" } },
    { step: "many", kind: "resize", queue: "images", priority: 9, batch: true, after: ["one"] },
    { step: "many", payload: { file: "b" } },
    { step: "foreign", kind: "mail", batch: true, inputs: ["one", "many"], when: "ended" },
    { step: "foreign", payload: 2n ** 60n },
    { step: "foreign" },
  ]);
});

test("mistakes in steps are named, and nothing starts", async () => {
  const kelpie = new TestKelpie();
  const mistakes: [() => Step[], RegExp][] = [
    [() => [], /needs a step/],
    [() => [Step.batch("a", plain), Step.job("a", plain.request())], /two steps/],
    [() => [Step.batch("a", resize, [{ file: 1 as never }])], /does not fit its schema/],
    [() => [Step.batch("a", "plain", [plain.request()])], /not a request/],
    [() => [Step.batch("a", "plain", "text")], /must be a list/],
    [() => [Step.job("a", plain.request(), { adds_to: "a" } as object)], /unknown option adds_to/],
    [() => [plain.request() as never], /Step.job or Step.batch/],
  ];
  for (const [steps, message] of mistakes) {
    await assert.rejects(async () => kelpie.startFlow(steps()), { name: "TypeError", message });
  }
  assert.equal(kelpie.startedFlows().size, 0);
});

test("a handler reads its inputs, and its own result is sent without keepResult", async () => {
  const { result } = await run({ inputs: { one: [1], many: [new Error("boom"), 2], none: [] } }, async (job) => [
    `${job.flow}/${job.step}`,
    await job.result("one"),
    await all(job.results("many")),
    (await all(job.inputs())).map(({ state, error }) => error ?? state),
  ]);
  assert.deepEqual(result, ["test/here", 1, [2], ["completed", "boom", "completed"]]);
});

test("only the completing attempt adds jobs", async () => {
  const { added, hold } = await run({ addsTo: "work" }, (job) => {
    job.add("work", job.attempt);
    job.holdGroup(1);
    assert.equal(job.attempt, 2);
  });
  assert.deepEqual([added, hold], [[{ step: "work", data: 2 }], 1]);
});

test("a missing result or a bad added job makes the job dead", async () => {
  const read = (job: Job): unknown => job.result("a");
  const add = (step: string, payloads: unknown[]) => (job: Job) => payloads.map((data) => job.add(step, data));
  const cases: [TestStep, (job: Job) => unknown, RegExp][] = [
    [{}, read, /has no inputs/],
    [{ inputs: { b: [1] } }, read, /step a is no input/],
    [{ inputs: { a: [new Error()] } }, read, /no completed job/],
    [{ inputs: { a: [1, 2] } }, read, /more than one/],
    [{ addsTo: "a" }, add("b", [1]), /not in addsTo/],
    [{ addsTo: "a" }, add("a", [1, Number.NaN]), /not JSON/],
    [{ addsTo: "a" }, add("a", Array(10_001).fill(1)), /at most 10,000/],
    [{ addsTo: "a" }, add("a", Array(2).fill("x".repeat(1 << 19))), /1 MiB/],
  ];
  for (const [step, handler, error] of cases) {
    const job = await run(step, handler);
    assert.deepEqual([job.state, job.runs, job.added], ["dead", 1, []]);
    assert.match(job.errors[0] ?? "", error);
  }
});

test("a list goes on after an empty page", async (t) => {
  const flow = { id: "a", state: "failed", started_at: "2030-01-02T00:00:00Z", steps: [] };
  const url = await serve(t, 1, (call) => {
    const isLast = call.request.url === "/v1/flows?state=failed&cursor=7";
    call.reply(200, isLast ? { flows: [flow], next: null } : { flows: [], next: "7" });
  });
  assert.deepEqual(await all(new Kelpie({ url, requestTimeout: "1m", retryFor: "1m" }).flows({ state: "failed" })), [
    {
      id: "a",
      state: "failed",
      cancelling: false,
      startedAt: new Date("2030-01-02"),
      finishedAt: undefined,
      steps: [],
    },
  ]);
});

test("a warning about a flow is logged once, and outdated steps can run again", async (t) => {
  const step = { step: "a", kind: "a", queue: "q", after: [], state: "completed", jobs: 1, outdated: true };
  const flow = { id: "f", state: "completed", started_at: "2030-01-02T00:00:00Z", steps: [step], warnings: ["odd"] };
  const calls: (string | undefined)[] = [];
  const url = await serve(t, 1, (call) => {
    calls.push(call.request.url);
    call.reply(200, flow);
  });
  const warn = t.mock.method(console, "warn", () => {});
  const kelpie = new Kelpie({ url, requestTimeout: "1m", retryFor: "1m" });
  await kelpie.startFlow([Step.batch("a", "a")], { id: "f" });
  const handle = await kelpie.startFlow([Step.batch("a", "a")], { id: "f" });
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments),
    [["kelpie: flow f: odd"]],
  );
  assert.equal((await handle.get()).steps[0]?.outdated, true);
  await handle.retryOutdated();
  assert.equal(calls.at(-1), "/v1/flows/f/retry?outdated=true");
});

test("a step has its times and says what it waits for", async (t) => {
  const [start, end] = ["2030-01-02T00:00:00Z", "2030-01-03T00:00:00Z"];
  const wait = { job: "j", for: "a free worker", since: end, stuck: true, advice: "add nodes" };
  const steps = [{ started_at: start, finished_at: end }, { started_at: end, wait }, {}];
  const url = await serve(t, 1, (call) => call.reply(200, { id: "f", state: "running", started_at: start, steps }));
  const flow = await new Kelpie({ url, requestTimeout: "1m", retryFor: "1m" }).flow("f").get();
  const waits = { job: "j", reason: "a free worker", since: new Date(end), stuck: true, advice: "add nodes" };
  assert.deepEqual(
    flow.steps.map((step) => [step.startedAt, step.finishedAt, step.wait]),
    [
      [new Date(start), new Date(end), undefined],
      [new Date(end), undefined, waits],
      [undefined, undefined, undefined],
    ],
  );
});
