// Results of once that cannot be stored.

import assert from "node:assert/strict";
import { test } from "node:test";
import { format } from "node:util";
import { defineJob } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { type Job, JobSuspended } from "@kelpiehq/client/worker";
import { z } from "zod";
import { type Events, SimulatedJob } from "./simulated-job.js";
import { leased, Site } from "./site.js";

const dead = /^Discard: the handler uses the result of once pay.*save a value under that name/;
const pay = (job: Job): Promise<unknown> => job.once<unknown>("pay", () => new Map(), z.string());

/** Returns a job whose first attempt could not store the result of pay. */
async function later(): Promise<SimulatedJob> {
  const sim = new SimulatedJob();
  await sim.attempt(pay);
  return sim;
}

test("only the first attempt gets the result, and the list is saved before null", async () => {
  for (const result of [new Map(), "x".repeat(64 << 10)]) {
    const sim = new SimulatedJob();
    const got: unknown[] = [];
    const handler = async (job: Job) =>
      got.push(await job.once<unknown>("pay", () => result, z.string()), await job.once("nothing", () => {}));
    assert.deepEqual([await sim.attempt(handler), await sim.attempt(handler)], ["completed", "completed"]);
    assert.deepEqual([got[0], got[1], got[3]], [result, null, null]);
    assert.equal(format(got[2]), "[the result of once pay, which was not stored]");
    assert.equal(sim.saves.join(), "kelpie.unstored 0,pay 0,nothing 0");
    assert.match(sim.warnings.join("\n"), /^the result of once pay cannot be stored.*\nonce pay returns a placeh.*$/);
  }
});

const uses: Record<string, (value: never, job: Job) => unknown> = {
  property: (value: { id?: number }) => value?.id,
  assignment: (value: object) => Object.assign(value, { id: 1 }),
  in: (value: object) => "id" in value,
  call: (value: () => void) => value(),
  iteration: (value: unknown[]) => [...value],
  spread: (value: object) => ({ ...value }),
  order: (value: number) => value > 1,
  sum: (value: number) => value + 1,
  text: (value: string) => `${value}`,
  join: (value) => ["a", value].join(""),
  json: (value) => JSON.stringify({ value }),
  save: (value, job) => job.save("copy", [value]),
  payload: (value) => new TestKelpie().enqueue("mail", { to: value }),
};
for (const [name, use] of Object.entries(uses)) {
  test(`a use makes the job dead although it is caught: ${name}`, async () => {
    const sim = await later();
    const end = await sim.attempt(async (job) => {
      const value = await pay(job);
      await (async () => use(value as never, job))().catch(() => {});
      await job.once("refund", () => 1).catch(() => {});
    });
    assert.match(end, dead);
    assert.equal(sim.saved.values.has("refund"), false);
  });
}

test("a load gets the placeholder too", async () => {
  assert.match(await (await later()).attempt(async (job) => (await job.load("pay", "")).length), dead);
});

test("a handler may pass the placeholder on", async () => {
  const sim = await later();
  const end = await sim.attempt(async (job) => {
    const all = await job.once("outer", () => Promise.all([job.once("middle", () => pay(job))]));
    assert.match(format("%O %o", all, all), /once pay/);
    assert.equal(all[0] instanceof JobSuspended, false);
    return all.concat(all[0]).flat()[1];
  });
  assert.deepEqual([end, sim.saved.values.get("kelpie.unstored")], ["completed", '["pay","middle","outer"]']);
});

test("a saved value takes the place of the result", async () => {
  for (const value of [null, 7]) {
    const sim = await later();
    await sim.attempt((job) => job.save("pay", value));
    assert.equal(
      await sim.attempt(async (job) => assert.equal(await job.once("pay", assert.fail), value)),
      "completed",
    );
  }
});

test("the list takes no room", async () => {
  const end = await new SimulatedJob().attempt(async (job) => {
    await job.save("text", "x".repeat((64 << 10) - 2 - 8));
    await pay(job);
    await job.once("ship", () => new Map());
  });
  assert.equal(end, "completed");
});

const moves: [name: string, age: number, events: Events, end: string][] = [
  ["at half time", 60, {}, "completed"],
  ["without extra time", 60, { isOldNode: true }, "released"],
  ["at a drain", 30, { drainAt: 0 }, "completed"],
  ["early in the grace", 30, { stopAt: 11, grace: 40 }, "completed"],
  ["late in the grace", 30, { stopAt: 9, grace: 40 }, "released"],
];
for (const [name, age, events, want] of moves) {
  test(`an attempt with such a result is ${want} ${name}`, async () => {
    for (const call of ["save", "once"] as const) {
      const sim = new SimulatedJob();
      const end = await sim.attempt(async (job) => {
        await pay(job);
        await sim.sleep(age);
        await (call === "save" ? job.save("page", 1) : job.once("ship", () => 1));
      }, events);
      assert.equal(end, want, call);
    }
  });
}

test("such a result takes back a move that waits for its function", async () => {
  const sim = new SimulatedJob();
  const end = await sim.attempt(async (job) => {
    await job.once("first", () => sim.sleep(20));
    const text = job.once("text", () => sim.sleep(40).then(() => new Map()));
    await Promise.all([text, sim.sleep(35).then(() => job.once("next", () => 1))]);
  });
  assert.equal(end, "completed");
});

test("in a thread, the placeholder makes the job dead only as a kept result", async (t) => {
  const module = new URL("saved-handlers.js", import.meta.url);
  const site = await Site.start(t, {}, (worker) =>
    worker
      .handle(defineJob("kept", { queue: "q", keepResult: true }), module)
      .handle(defineJob("dropped", { queue: "q" }), module),
  );
  const saved = { fence: null, "kelpie.unstored": ["fence"], approved: true, count: 2 };
  for (const [kind, outcome] of Object.entries({ kept: "dead", dropped: "completed" })) {
    await site.deliver(leased(kind, { kind, options: {}, payload: {} }));
    (await site.saves.take()).reply(200, { status: "ok", saved, signals: ["approved"] });
    site.mustStart.clear();
    const settled = await site.settled.take();
    assert.equal(settled.outcome, outcome);
    assert.equal(/uses the result of once fence/.test(String(settled.error)), kind === "kept");
  }
});
