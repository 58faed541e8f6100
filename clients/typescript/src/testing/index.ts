// The entry "@kelpiehq/client/testing", with which a unit test runs an application's jobs without a worker. A
// TestKelpie is the real client with a `fetch` that answers from memory (memory.ts), so the code under test needs
// no change.

import { Kelpie } from "../client.js";
import { encodeJob, type JobDefinition, type JobRequest } from "../definition.js";
import type { Connection } from "../nodes.js";
import { checkNames } from "../options.js";
import type { Outbox } from "../outbox.js";
import type { Worker } from "../worker/worker.js";
import { Flows } from "./flows.js";
import { Memory } from "./memory.js";
import type { DrainOptions, RecordedJob, TestStep } from "./recorded.js";
import { moveRows, type Query } from "./rows.js";
import { findBinary } from "./server.js";

export type { DrainOptions, RecordedJob, TestStep };

/** The options of `new TestKelpie()`. */
export interface TestOptions {
  /**
   * Makes `drain` also run flows. That needs a real server, which the first flow starts and `close` stops. The
   * binary is taken from KELPIE_BINARY, the package `@kelpiehq/server`, or `kelpie` on the PATH.
   */
  flows?: boolean | undefined;
  /** Makes `drain` also run the jobs that are in this outbox's table. Set `query` too. */
  outbox?: Outbox | undefined;
  /** Runs SQL on the test's database connection, and returns the rows, as in `(sql) => db.query(sql)`. */
  query?: Query | undefined;
}

/** Ends the server of a TestKelpie that nobody has closed. */
const forgotten = new FinalizationRegistry<Flows>((flows) => void flows.close());

/**
 * An in-memory Kelpie client for unit tests. It records enqueued jobs, and `drain` runs them with the real JSON
 * encoding, schemas and middleware. Only the option `flows` needs a server.
 *
 * It does not implement unique keys, schedules, timeouts or the rules of groups, and validates fewer options than a
 * server. To test these features, use `kelpie dev`.
 *
 * @example
 * ```ts
 * const kelpie = new TestKelpie();
 * await kelpie.enqueue(welcome, { email: "ada@example.org" });
 * await kelpie.drain(new Worker(kelpie).handle(welcome, ({ email }) => sendMail(email)));
 * assert.equal(kelpie.jobs(welcome)[0]?.state, "completed");
 * ```
 */
export class TestKelpie extends Kelpie {
  readonly #memory = new Memory();
  readonly #options: TestOptions;
  readonly #binary: string | undefined;
  #flows: Flows | undefined;

  constructor(options: TestOptions = {}) {
    super({ url: "http://memory.invalid", token: "", fetch: (url, init) => this.#fetch(String(url), init ?? {}) });
    checkNames(options, { flows: true, outbox: true, query: true });
    const { flows = false, outbox, query } = options;
    if (typeof flows !== "boolean") throw new TypeError("flows: must be true or false");
    if (!outbox !== !query) throw new TypeError("outbox and query: give both");
    if (outbox && typeof outbox.describe !== "function") throw new TypeError("outbox: must be an Outbox");
    if (query && typeof query !== "function") throw new TypeError("query: must be a function that runs SQL");
    this.#options = { outbox, query };
    this.#binary = flows ? findBinary() : undefined;
  }

  /**
   * Returns all recorded jobs, or only the jobs of one kind, oldest first. The list includes jobs that have ended.
   */
  jobs<Input = unknown, Result = unknown>(
    kind?: JobDefinition<Input, Result, unknown> | string,
  ): RecordedJob<Input, Result>[];
  jobs(kind?: { kind: string } | string): RecordedJob[] {
    const name = typeof kind === "string" ? kind : kind?.kind;
    return this.#memory.jobs().filter((job) => name === undefined || job.kind === name);
  }

  /**
   * Returns the started flows by id. Each is a list of its steps and batch payloads, as they are sent to a server.
   */
  startedFlows(): ReadonlyMap<string, Record<string, unknown>[]> {
    return this.#memory.flows;
  }

  /**
   * Records a job as the step `name` of a fake flow with the id "test", so that you can test one step alone. `step`
   * supplies the results of earlier steps. `drain` runs the job.
   */
  enqueueStep<Result>(name: string, job: JobRequest<Result>, step?: TestStep): Promise<RecordedJob<unknown, Result>>;
  async enqueueStep(name: string, job: JobRequest, step: TestStep = {}): Promise<RecordedJob> {
    checkNames(step, { inputs: true, addsTo: true });
    return this.#memory.storeStep(await encodeJob(this.applyHooks(job)), { ...step, name });
  }

  /**
   * Runs the recorded jobs that the worker has handlers for, one at a time, including the jobs that these handlers
   * enqueue. Use it instead of `worker.run()`. Delays and retries take no time. A snoozed job waits for the next
   * `drain`, and a job in `waitFor` waits for its signal.
   *
   * With the options `outbox` and `flows`, it also runs the jobs of the outbox and of flows. A `handleMany` handler
   * receives the due jobs together, but receives the jobs of a flow one by one.
   */
  drain(worker: Worker, options?: DrainOptions): Promise<void> {
    checkNames(options ?? {}, { interruptions: true, timeOutWaits: true, twice: true, overlap: true });
    return this.#memory.drain(
      worker.handlers,
      options ?? {},
      async (drain) => (await this.#moveRows()) > 0 || (await this.#flows?.advance(drain)) === true,
    );
  }

  /** Turns the rows of the outbox table into recorded jobs, and deletes the rows. It runs no job. */
  async flush(): Promise<void> {
    if (!this.#options.outbox) throw new TypeError("flush needs new TestKelpie({ outbox, query })");
    await this.#moveRows();
  }

  /** Forgets all jobs and flows. */
  clear(): void {
    this.#memory.clear();
    void this.close();
  }

  /** Stops the server, if a flow has started one. Without this call, the server stops when the process exits. */
  async close(): Promise<void> {
    const flows = this.#flows;
    this.#flows = undefined;
    forgotten.unregister(this);
    await flows?.close();
  }

  async #moveRows(): Promise<number> {
    const { outbox, query } = this.#options;
    return outbox && query ? moveRows(outbox, query, this.#memory) : 0;
  }

  async #fetch(url: string, init: RequestInit): Promise<Response> {
    const { pathname, search, searchParams } = new URL(url);
    const isOfFlow = pathname.startsWith("/v1/flows") || this.#memory.lacksStep(pathname);
    if (!this.#binary || !isOfFlow) return this.#memory.fetch(url, init);
    if (!this.#flows) {
      this.#flows = new Flows(this.#binary);
      forgotten.register(this, this.#flows, this);
    }
    const response = await this.#flows.fetch(pathname + search, init);
    const id = searchParams.get("id");
    if (id && response.status === 201) this.#memory.recordFlow(id, String(init.body));
    return response;
  }

  /** @internal */
  override connection(): Connection {
    throw new TypeError("a TestKelpie has no nodes: call kelpie.drain(worker) instead of worker.run()");
  }
}
