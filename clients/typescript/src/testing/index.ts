import { Kelpie } from "../client.js";
import { encodeJob, type JobDefinition, type JobRequest } from "../definition.js";
import type { Connection } from "../nodes.js";
import { checkNames } from "../options.js";
import type { Worker } from "../worker/worker.js";
import { type DrainOptions, Memory, type RecordedJob, type TestStep } from "./memory.js";

export type { DrainOptions, RecordedJob, TestStep };

/**
 * A Kelpie for tests, without a server. It records jobs, and runs them through the real encoding,
 * schema and middleware. It has no unique keys, schedules, timeouts or rules of groups, and checks fewer
 * options than a node: use `kelpie dev` for those. It records a flow, but does not run it:
 * `enqueueStep` tests the handler of one step.
 */
export class TestKelpie extends Kelpie {
  readonly #memory: Memory;

  constructor() {
    const memory = new Memory();
    super({ url: "http://memory.invalid", token: "", fetch: (url, init) => memory.fetch(String(url), init ?? {}) });
    this.#memory = memory;
  }

  /** Returns all jobs or those of one kind, oldest first. Jobs stay in the list when they end. */
  jobs<Input = unknown, Result = unknown>(
    kind?: JobDefinition<Input, Result, unknown> | string,
  ): RecordedJob<Input, Result>[];
  jobs(kind?: { kind: string } | string): RecordedJob[] {
    const name = typeof kind === "string" ? kind : kind?.kind;
    return this.#memory.jobs().filter((job) => name === undefined || job.kind === name);
  }

  /** Returns the lines of the flow file of each started flow, by its id. */
  startedFlows(): ReadonlyMap<string, Record<string, unknown>[]> {
    return this.#memory.flows;
  }

  /** Records a job of a step in the flow "test". `drain` runs it. */
  enqueueStep<Result>(name: string, job: JobRequest<Result>, step?: TestStep): Promise<RecordedJob<unknown, Result>>;
  async enqueueStep(name: string, job: JobRequest, step: TestStep = {}): Promise<RecordedJob> {
    checkNames(step, { inputs: true, addsTo: true });
    return this.#memory.storeStep(await encodeJob(this.applyHooks(job)), { ...step, name });
  }

  /**
   * Runs the jobs that the worker has handlers for, one at a time, also those that they enqueue. Delays
   * and retries take no time. A snoozed job waits for the next call, and a job in `waitFor` for its signal.
   */
  drain(worker: Worker, options?: DrainOptions): Promise<void> {
    checkNames(options ?? {}, { interruptions: true, timeOutWaits: true, twice: true });
    return this.#memory.drain(worker.handlers, options ?? {});
  }

  /** Forgets all jobs and flows. */
  clear(): void {
    this.#memory.clear();
  }

  /** @internal */
  override connection(): Connection {
    throw new TypeError("a TestKelpie has no nodes: call kelpie.drain(worker) instead of worker.run()");
  }
}
