// Extra time, and how long a once or a wait holds out for the running functions.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { defineJob } from "@kelpiehq/client";
import type { Job } from "@kelpiehq/client/worker";
import { type Events, SimulatedJob } from "./simulated-job.js";
import { leased, Site } from "./site.js";

/** The function of the once pay waits for the listener of an emitter that the handler has started. */
function pay(sim: SimulatedJob, job: Job, time: number, listener: () => Promise<unknown>): Promise<unknown> {
  const emitter = new EventEmitter();
  void sim.sleep(time).then(() => emitter.emit("charged"));
  return job.once("pay", () => new Promise((done, fail) => emitter.on("charged", () => listener().then(done, fail))));
}

const cases: [name: string, start: number, events: Events, saves: string][] = [
  ["at half time", 20, {}, "kelpie.waited 70,receipt 75,pay 75"],
  ["near the timeout", 47, {}, "kelpie.waited 90,receipt 102,pay 102"],
  ["on an old node", 20, { isOldNode: true }, "kelpie.waited 70,receipt 75,pay 75"],
  ["at a stop", 20, { stopAt: 55, grace: 80 }, "kelpie.waited 60,receipt 65,pay 65"],
];
for (const [name, start, events, saves] of cases) {
  test(`a once that has lost its context starts ${name}`, async () => {
    const sim = new SimulatedJob();
    const end = await sim.attempt(async (job) => {
      await job.once("first", () => sim.sleep(start));
      await pay(sim, job, 31, () => job.once("receipt", () => sim.sleep(5)));
    }, events);
    assert.deepEqual([end, sim.saves.slice(1).join()], ["completed", saves]);
    assert.match(sim.warnings.join("\n"), /^once receipt has waited in vain for once pay.*AsyncResource.bind.*$/);
  });
}

test("a handler that fails lets such a once finish", async () => {
  const sim = new SimulatedJob();
  const end = await sim.attempt((job) =>
    Promise.all([
      pay(sim, job, 5, () => job.once("receipt", () => 1)),
      sim.sleep(1).then(() => Promise.reject(new Error("boom"))),
    ]),
  );
  assert.deepEqual([end, sim.saves.join()], ["Error: boom", "kelpie.waited 50,receipt 50,pay 50"]);
});

test("a wait that has lost its context ends the attempt before the timeout", async () => {
  for (const [start, saves] of [
    [0, ""],
    [60, "kelpie.waited 90"],
  ] as const) {
    const sim = new SimulatedJob();
    const end = await sim.attempt((job) => sim.sleep(start).then(() => pay(sim, job, 5, () => job.waitFor("go", 1))));
    assert.deepEqual([end, sim.saves.join()], ["waits for go", saves]);
    assert.match(sim.warnings.join("\n"), /^the wait for go has waited in vain for once pay.*$/);
  }
});

test("a wait does not disturb a slow function beside it", async () => {
  const sim = new SimulatedJob();
  const ask = (job: Job) => job.once("ask", () => sim.sleep(80).then(() => job.once("inner", () => 1)));
  const end = await sim.attempt((job) => Promise.all([ask(job), job.waitFor("go", 1)]));
  assert.deepEqual([end, sim.saves.join(), sim.warnings], ["waits for go", "inner 80,ask 80", []]);
});

test("a run that gets no further than the last one gets no extra time", async () => {
  const sim = new SimulatedJob();
  const handler = async (job: Job): Promise<void> => {
    await job.save("run", sim.saves.length);
    await pay(sim, job, 60, () => job.once("receipt", () => job.sleep("1h")));
  };
  const values: unknown[] = [];
  for (let run = 0; run < 2; run++) {
    assert.equal(await sim.attempt(handler), "stopped");
    values.push(sim.saved.values.get("kelpie.waited"));
  }
  assert.deepEqual(values, ["[1,1,1]", "[1,1,1]"]);
});

test("extra time reaches a handler in a thread", async (t) => {
  const module = new URL("late-handler.js", import.meta.url);
  const thread = defineJob("thread", { queue: "q", keepResult: true });
  const site = await Site.start(t, {}, (worker) => worker.handle(thread, module));
  await site.deliver(leased("a", { kind: "thread", options: { timeout: "8000ms" } }));
  (await site.saves.take()).reply(200, { status: "ok", saved: {} });
  site.mustStart.clear();
  (await site.saves.take()).reply(200, { status: "ok", new: true, deadline: "2000-01-01T00:00:00Z" });
  const result = { isPutOff: true, isAborted: false };
  assert.deepEqual(await site.settled.take(), { lease: "a", outcome: "completed", result });
});
