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

export interface TestOptions {
  /**
   * `drain` also runs flows. The first flow starts a server: KELPIE_BINARY, that of the package
   * `@kelpiehq/server`, or `kelpie` on the PATH. `close` ends it.
   */
  flows?: boolean | undefined;
  /** `drain` also runs the rows of this outbox. It needs `query`. */
  outbox?: Outbox | undefined;
  /** Runs a statement on the connection of the test, and returns its rows: `(sql) => db.query(sql)`. */
  query?: Query | undefined;
}

/** Ends the server of a TestKelpie that nobody has closed. */
const forgotten = new FinalizationRegistry<Flows>((flows) => void flows.close());

/**
 * A Kelpie for tests. It records jobs, and runs them through the real encoding,
 * schema and middleware. It has no unique keys, schedules, timeouts or rules of groups, and checks fewer
 * options than a node: use `kelpie dev` for those. Only the option `flows` needs a server.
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
   * With the options `outbox` and `flows` it also runs rows and the steps of flows. A handler of many jobs
   * gets the due ones together, but those of a flow one by one.
   */
  drain(worker: Worker, options?: DrainOptions): Promise<void> {
    checkNames(options ?? {}, { interruptions: true, timeOutWaits: true, twice: true, overlap: true });
    return this.#memory.drain(
      worker.handlers,
      options ?? {},
      async (drain) => (await this.#moveRows()) > 0 || (await this.#flows?.advance(drain)) === true,
    );
  }

  /** Turns the rows of the outbox into recorded jobs, and deletes them. It runs no job. */
  async flush(): Promise<void> {
    if (!this.#options.outbox) throw new TypeError("flush needs new TestKelpie({ outbox, query })");
    await this.#moveRows();
  }

  /** Forgets all jobs and flows. */
  clear(): void {
    this.#memory.clear();
    void this.close();
  }

  /** Ends the server, if a flow has started one. Without this call it ends with the process. */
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
