// When a job moves, and that no move repeats the function of a once.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { type Job, Worker } from "@kelpiehq/client/worker";
import { skip, startNode } from "./dev-node.js";
import { internal, SimulatedJob, timeout } from "./simulated-job.js";

const firstSeed = Number(process.env.KELPIE_TEST_SEED ?? 1);

test("a job moves as the shared cases say", async () => {
  const { moveOf } = await internal("worker/move");
  const text = readFileSync(new URL("../../conformance/moves.json", import.meta.url), "utf8");
  const { defaults, cases } = JSON.parse(text.replace(/_(\w)/g, (_, letter) => letter.toUpperCase()));
  assert.ok(cases.length > 0);
  for (const one of cases) assert.equal(moveOf({ ...defaults, ...one }), one.want, one.name);
});

type Part = (job: Job) => Promise<unknown>;

class RandomHandler {
  /** How often the function of each once was called. */
  readonly calls = new Map<string, number>();
  /** Each once that has thrown although its function was called. */
  readonly torn: string[] = [];
  /** If it is set, nested calls run in this context, and not in their parent's context. */
  context: AsyncResource | undefined;
  #state: number;
  #names = 0;

  constructor(
    seed: number,
    readonly sleep: (time: number) => Promise<unknown>,
  ) {
    this.#state = Math.imul(seed, 0x9e3779b1);
  }

  below(limit: number): number {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * limit);
  }

  /** No outermost once takes longer than the time. */
  group(depth: number, time: number, isNested = false): Part {
    const length = 2 + this.below(3);
    const parts = Array.from({ length }, () => this.#part(depth - 1, isNested ? time / length : time, isNested));
    if (this.below(3) === 0) return (job) => Promise.all(parts.map((part) => part(job)));
    return async (job) => {
      for (const part of parts) await part(job);
    };
  }

  check(seed: number): void {
    const wrong = [...this.calls].filter(([, count]) => count !== 1);
    assert.deepEqual({ seed, wrong, torn: this.torn }, { seed, wrong: [], torn: [] });
  }

  #part(depth: number, time: number, isNested: boolean): Part {
    const name = `n${this.#names++}`;
    if (depth > 0 && this.below(2) === 0) return this.group(depth, time, isNested);
    if (this.below(5) === 0) return (job) => job.save(name, 1);
    if (!isNested && this.below(8) === 0) return (job) => job.waitFor(name, 1);
    const own = this.below(time);
    const inner = depth > 0 && this.below(2) === 0 ? this.group(depth, time - own, true) : undefined;
    this.calls.set(name, 0);
    return async (job) => {
      let isCalled = false;
      try {
        await job.once(name, async () => {
          isCalled = true;
          this.calls.set(name, Number(this.calls.get(name)) + 1);
          await this.sleep(own);
          if (inner) await (this.context ? this.context.runInAsyncScope(inner, null, job) : inner(job));
        });
      } catch (error) {
        if (isCalled) this.torn.push(name);
        throw error;
      }
    };
  }
}

test("random handlers call each function once through stops, drains and half time", async () => {
  let moves = 0;
  for (let seed = firstSeed; seed < firstSeed + 500; seed++) {
    const job = new SimulatedJob();
    const random = new RandomHandler(seed, job.sleep);
    const grace = 10 + random.below(150);
    const handler = random.group(3, Math.min(timeout, grace) / 2);
    let end = "";
    for (let run = 0; end !== "completed"; run++) {
      const event = [{ stopAt: random.below(60) }, { drainAt: random.below(60) }, {}][random.below(3)];
      end = await job.attempt(handler, { ...event, grace });
      assert.ok(run < 500 && /^(completed|released|waits)/.test(end), `seed ${seed}, run ${run}: ${end}`);
      if (end === "released") moves++;
      if (end.startsWith("waits")) job.saved.signal(end.split(" ").at(-1), "true");
    }
    random.check(seed);
    assert.deepEqual(
      job.warnings.filter((text) => !text.includes("one name at a time")),
      [],
      `seed ${seed}`,
    );
  }
  assert.ok(moves > 100, `only ${moves} moves`);
});

// A stop gives no extra time, so it can still cut these handlers.
test("random handlers with lost contexts and a plain last step repeat nothing", async () => {
  let waitsInVain = 0;
  for (let seed = firstSeed; seed < firstSeed + 500; seed++) {
    const job = new SimulatedJob();
    const random = new RandomHandler(seed, job.sleep);
    const steps = random.group(3, timeout / 2);
    const handler: Part = async (attempt) => {
      random.context = new AsyncResource("handler");
      await steps(attempt);
      await job.sleep(timeout / 2 - 1);
    };
    let end = "";
    for (let run = 0; end !== "completed"; run++) {
      end = await job.attempt(handler, random.below(2) ? { drainAt: random.below(60) } : {});
      assert.ok(run < 500 && /^(completed|released|waits)/.test(end), `seed ${seed}, run ${run}: ${end}`);
      if (end.startsWith("waits")) job.saved.signal(end.split(" ").at(-1), "true");
    }
    random.check(seed);
    waitsInVain += job.warnings.filter((text) => text.includes("in vain")).length;
  }
  assert.ok(waitsInVain > 50, `only ${waitsInVain} waits in vain`);
});

test("random handlers complete on a node, although they move after their expiry", { skip }, async (t) => {
  const kelpie = new Kelpie({ url: await startNode(t), retryFor: "1m" });
  const work = defineJob<number>("work", { keepResult: true });
  const expires = 3000;
  const randoms = Array.from({ length: 10 }, (_, i) => new RandomHandler(firstSeed + i, sleep));
  const handlers = randoms.map((random) => random.group(2, 50));
  const logger = { info() {}, warn() {}, error() {} };
  const newWorker = () => new Worker(kelpie, { concurrency: 10, manageProcess: false, logger });
  const first = newWorker().handle(work, async (i, job) => {
    await sleep(expires);
    void first.close();
    await job.save("started", i);
  });
  const next = newWorker().handle(work, async (i, job) => void (await handlers[i]?.(job)));
  try {
    const stopped = first.run();
    const jobs = await kelpie.enqueueMany(randoms.map((_, i) => work.request(i, i % 2 ? { expires } : {})));
    await stopped;
    void next.run();
    await Promise.all(jobs.map((job) => job.result()));
  } finally {
    await Promise.all([first.close(), next.close()]);
  }
  for (const [i, random] of randoms.entries()) random.check(firstSeed + i);
});
