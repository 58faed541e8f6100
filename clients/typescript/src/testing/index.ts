import { Kelpie } from "../client.js";
import type { JobDefinition } from "../definition.js";
import type { Connection } from "../nodes.js";
import type { Worker } from "../worker/worker.js";
import { Memory, type RecordedJob } from "./memory.js";

export type { RecordedJob };

/**
 * A Kelpie for tests, without a server. It records jobs, and runs them through the real encoding,
 * schema and middleware. It has no unique keys, schedules, timeouts or rules of groups, and checks fewer
 * options than a node: use `kelpie dev` for those.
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

  /**
   * Runs the jobs that the worker has handlers for, one at a time, also those that they enqueue. Delays
   * and retries take no time. A snoozed job waits for the next call.
   */
  drain(worker: Worker): Promise<void> {
    return this.#memory.drain(worker.handlers);
  }

  /** Forgets all jobs. */
  clear(): void {
    this.#memory.clear();
  }

  /** @internal */
  override connection(): Connection {
    throw new TypeError("a TestKelpie has no nodes: call kelpie.drain(worker) instead of worker.run()");
  }
}
