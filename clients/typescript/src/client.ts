// The class `Kelpie`, through which an application enqueues jobs and manages queues, flows and schedules. It holds
// what these calls share: the list of nodes (Kelpie's servers), the enqueue hooks and the trace context. Most
// methods only check their arguments, and leave the work to another file, such as enqueue.ts or flow.ts.

import { chooseTransport } from "./choose-transport.js";
import { type ConnectionOptions, connectionOf } from "./connection.js";
import type { Arguments, Definition, JobDefinition, JobRequest, Overrides } from "./definition.js";
import { type Duration, millis } from "./duration.js";
import { type Envelope, enqueueAll, enqueueOne } from "./enqueue.js";
import { ApiError } from "./errors.js";
import { FlowHandle, type FlowInfo, type FlowOptions, type FlowState, listFlows, startFlow } from "./flow.js";
import { type Api, JobHandle, segment } from "./handle.js";
import { parseJson, toJson } from "./json.js";
import { type EnqueueHook, Hooks } from "./meta.js";
import { type Connection, Nodes } from "./nodes.js";
import { checkNames, type JobOptions, queueOf } from "./options.js";
import { QueueHandle } from "./queue.js";
import { encodeSchedule, type Schedule, type ScheduleOptions } from "./schedule.js";
import { Sharing } from "./sharing.js";
import type { Step } from "./step.js";
import { type ScheduleDefinition, type ScheduleSync, type SyncOptions, syncSchedules } from "./sync.js";
import { handlerTrace, traceHeader } from "./trace.js";

/** The options of `new Kelpie()`. */
export interface KelpieOptions extends ConnectionOptions {
  /** How long the client keeps retrying a call while no server accepts it. Default 10 s. */
  retryFor?: Duration | undefined;
  /**
   * Returns the caller's W3C trace context, which is sent with requests so that jobs continue the trace. By
   * default, a call from inside a handler uses the trace context of the running job.
   */
  traceparent?: (() => string | undefined) | undefined;
  /** A custom `fetch` for all requests. `ca`, `cert` and `proxy` do not apply to it, and workers do not use it. */
  fetch?: typeof fetch | undefined;
}

/** Options of an enqueue that are not stored with the job. */
export interface CallOptions {
  /**
   * Deduplicates the call: if you repeat it with the same key, no second job is stored. Use a new key for each job
   * or list of jobs. Default: a random key, which makes the client's own retries safe.
   */
  idempotencyKey?: string | undefined;
  /** The W3C trace context that the job continues. */
  traceparent?: string | undefined;
  /** Aborts the call. The job may be stored all the same. */
  signal?: AbortSignal | undefined;
}

/** The options of `Kelpie.request`. */
export interface RequestOptions {
  /** How long a server may take to answer. Default: the client's `requestTimeout`. */
  timeout?: Duration | undefined;
  /** Aborts the request. */
  signal?: AbortSignal | undefined;
}

const optionNames: Record<keyof KelpieOptions, true> = {
  url: true,
  token: true,
  ca: true,
  cert: true,
  key: true,
  proxy: true,
  headers: true,
  requestTimeout: true,
  retryFor: true,
  traceparent: true,
  fetch: true,
};

/**
 * A client that enqueues jobs and manages queues, workflows and schedules through the HTTP API of your Kelpie
 * servers ("nodes"). Create one for the whole process. It connects at its first call, fails over between the
 * servers, and does not need to be closed.
 *
 * @example
 * ```ts
 * const kelpie = new Kelpie({ url: "http://10.0.0.1:9746,http://10.0.0.2:9746" });
 * await kelpie.enqueue(welcome, { email: "ada@example.org" });
 * ```
 */
export class Kelpie {
  readonly #hooks = new Hooks();
  readonly #connection: Connection;
  readonly #api: Api;
  readonly #sharing: Sharing;
  readonly #traceparent: KelpieOptions["traceparent"];

  /**
   * Creates a client without connecting. `url` and `token` default to KELPIE_API and KELPIE_TOKEN.
   * @throws TypeError if an option is unknown or invalid
   */
  constructor(options: KelpieOptions = {}) {
    checkNames(options, optionNames);
    const connection = connectionOf(options);
    const { transport, usesSockets } = chooseTransport(connection, options.fetch);
    this.#connection = connection;
    this.#api = { nodes: new Nodes(connection, transport), retryFor: millis("retryFor", options.retryFor ?? 10_000) };
    this.#sharing = new Sharing(this.#api.nodes, usesSockets);
    this.#traceparent = options.traceparent;
  }

  /**
   * Adds a hook that can set metadata, such as a request id, before a job is sent. The hook runs for each enqueued
   * job and each step of a flow, but not for schedules.
   */
  onEnqueue(hook: EnqueueHook): this {
    this.#hooks.add(hook);
    return this;
  }

  /**
   * Enqueues a job, and returns its handle once the job is stored. The options override the defaults of the
   * definition.
   * @throws Unavailable if the job was not stored, OutcomeUnknown if it may have been stored, or an ApiError if a
   * server rejects it
   * @example
   * ```ts
   * await kelpie.enqueue(welcome, { email: "ada@example.org" }, { delay: "10m" });
   * ```
   */
  enqueue<Input, Result>(
    job: JobDefinition<Input, Result, unknown>,
    ...args: Arguments<NoInfer<Input>, Overrides & CallOptions>
  ): Promise<JobHandle<Result>>;
  /**
   * Enqueues a job by the name of its kind, for example for a worker in another language. The data is not
   * validated.
   * @throws Unavailable if the job was not stored, OutcomeUnknown if it may have been stored, or an ApiError if a
   * server rejects it
   */
  enqueue<Result = unknown>(
    kind: string,
    data?: unknown,
    options?: JobOptions & CallOptions,
  ): Promise<JobHandle<Result>>;
  async enqueue(
    job: JobDefinition<unknown> | string,
    data?: unknown,
    all: JobOptions & CallOptions = {},
  ): Promise<JobHandle> {
    if (typeof all !== "object") throw new TypeError("options: must be an object such as { delay: 5000 }");
    const { idempotencyKey, traceparent, signal, ...options } = all;
    if (typeof job !== "string" && !job?.request) throw new TypeError("job: must come from defineJob, or be a kind");
    const request = typeof job === "string" ? { kind: job, data, options } : job.request(data, options);
    const envelope = this.#envelope({ idempotencyKey, traceparent, signal });
    return enqueueOne(this.#api, this.#hooks.apply(request), envelope, { sharing: this.#sharing });
  }

  /**
   * Enqueues any number of jobs in bulk, and returns their handles in the same order. The call is not atomic: if a
   * job is rejected, the others are still stored. Only later jobs of the same strictly ordered group fail with it.
   * @throws EnqueueManyError if any job fails. It contains the handle or the error of each job. But if a server
   * refuses the first request as a whole, as for a wrong token, that ApiError is thrown instead
   * @example
   * ```ts
   * const emails = ["ada@example.org", "bob@example.org"];
   * await kelpie.enqueueMany(emails.map((email) => welcome.request({ email })));
   * ```
   */
  enqueueMany<Result = unknown>(
    jobs: Iterable<JobRequest<Result>>,
    options?: CallOptions,
  ): Promise<JobHandle<Result>[]>;
  async enqueueMany(jobs: Iterable<JobRequest>, options: CallOptions = {}): Promise<JobHandle[]> {
    checkNames(options, { idempotencyKey: true, traceparent: true, signal: true });
    return enqueueAll(this.#api, jobs, this.#envelope(options), this.#hooks);
  }

  /**
   * Returns a handle for an existing job, given its id and either its definition or the name of its queue. It sends
   * no request, so it does not check that the job exists.
   */
  job<Result = unknown>(queue: Definition<Result> | string, id: string): JobHandle<Result> {
    if (typeof queue === "string") return new JobHandle(this.#api, queue, id);
    return new JobHandle(this.#api, queueOf(queue.options), id, { definition: queue });
  }

  /** Returns a handle for a queue, given its name or a job definition that uses it. It sends no request. */
  queue(queue: Definition | string): QueueHandle {
    return new QueueHandle(this.#api, typeof queue === "object" ? queueOf(queue.options) : queue);
  }

  /**
   * Starts a flow: a workflow whose steps run jobs after the steps that they depend on. A step can depend only on
   * steps before it in the list. If any step is invalid, nothing starts.
   * @throws FlowExists if the id is taken, and the errors of `enqueue`
   * @example
   * ```ts
   * const flow = await kelpie.startFlow([
   *   Step.batch("resize", resize, [{ file: "cat.jpg" }, { file: "dog.jpg" }]),
   *   Step.job("notify", welcome.request({ email: "ada@example.org" }), { after: "resize" }),
   * ]);
   * console.log((await flow.wait()).state);
   * ```
   */
  async startFlow(steps: Iterable<Step>, options: FlowOptions = {}): Promise<FlowHandle> {
    checkNames(options, { id: true, retention: true, traceparent: true, signal: true });
    return startFlow(this.#api, steps, options, this.#trace(options.traceparent), this.#hooks);
  }

  /** Returns a handle for an existing flow. It sends no request, so it does not check that the flow exists. */
  flow(id: string): FlowHandle {
    return new FlowHandle(this.#api, id);
  }

  /** Iterates over all flows, or over the flows in one state, newest first. It fetches them page by page. */
  flows(
    options: { state?: FlowState | undefined; signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<FlowInfo, void> {
    checkNames(options, { state: true, signal: true });
    return listFlows(this.#api, options.state, options.signal);
  }

  /**
   * Atomically replaces all schedules of an application with this list from `defineSchedule`. `app` is a name that
   * you choose. Schedules that were synced under that name before and are missing from the list are removed.
   */
  syncSchedules(app: string, schedules: Iterable<ScheduleDefinition>, options: SyncOptions): Promise<ScheduleSync> {
    return syncSchedules(this.#api, app, schedules, options);
  }

  /**
   * Creates or replaces a schedule, which enqueues the job at the times of a cron expression. Repeating the call
   * changes nothing. For schedules that are declared in your code, use `syncSchedules`.
   */
  async setSchedule(name: string, cron: string, job: JobRequest, options: ScheduleOptions = {}): Promise<Schedule> {
    const body = await encodeSchedule(cron, job, options);
    const path = `/v1/schedules/${segment("name", name)}`;
    const call = { method: "PUT", path, body, headers: this.#trace(), read: readAny };
    return this.#api.nodes.repeat(call, this.#api.retryFor) as Promise<Schedule>;
  }

  /** Removes a schedule if it exists. Jobs that the schedule has already enqueued are not removed. */
  async removeSchedule(name: string): Promise<void> {
    try {
      await this.#call("DELETE", `/v1/schedules/${segment("name", name)}`);
    } catch (error) {
      if (!(error instanceof ApiError && error.status === 404)) throw error;
    }
  }

  /** Lists all schedules. */
  async schedules(): Promise<Schedule[]> {
    return (await this.#call<{ schedules: Schedule[] }>("GET", "/v1/schedules")).schedules;
  }

  /**
   * Calls any route of the HTTP API, such as `request("GET", "/v1/queues")`, and returns the parsed response.
   * `body` is sent as JSON. A POST is retried only if it has certainly not taken effect.
   */
  async request<T = unknown>(method: string, path: string, body?: unknown, options?: RequestOptions): Promise<T> {
    if (!/^\/[!-~]*$/.test(path)) throw new TypeError(`path ${path}: must be percent-encoded and begin with /`);
    if (!/^[a-z]+$/i.test(method)) throw new TypeError(`method ${method}: must be a word such as GET`);
    if (body !== undefined && /^(GET|HEAD)$/i.test(method)) throw new TypeError(`body: a ${method} has none`);
    return this.#call(method.toUpperCase(), path, toJson(body, { bigint: true }), options);
  }

  /** @internal Returns the connection settings, with which a worker makes its own requests. */
  connection(): Connection {
    return this.#connection;
  }

  /** @internal Runs the enqueue hooks on a job, for `TestKelpie.enqueueStep`. */
  applyHooks(job: JobRequest): JobRequest {
    return this.#hooks.apply(job);
  }

  #call<T>(method: string, path: string, body?: string, { timeout, signal }: RequestOptions = {}): Promise<T> {
    const limit = timeout === undefined ? undefined : millis("timeout", timeout);
    const headers = this.#trace();
    const call = { method, path, body, headers, timeout: limit, signal, unsafe: method === "POST", read: readAny };
    return this.#api.nodes.repeat(call, Math.max(this.#api.retryFor, limit ?? 0)) as Promise<T>;
  }

  #envelope({ idempotencyKey: key = crypto.randomUUID(), traceparent, signal }: CallOptions): Envelope {
    if (!/^[!-~]+$/.test(key)) throw new TypeError("idempotencyKey: must be printable ASCII without spaces");
    return { key, signal, headers: this.#trace(traceparent) };
  }

  #trace(traceparent?: string): Record<string, string> {
    return traceHeader(traceparent ?? this.#traceparent?.() ?? handlerTrace.current());
  }
}

function readAny(text: string, contentType: string): unknown {
  if (contentType.startsWith("application/jsonl")) return text.trimEnd().split("\n").map(parseJson);
  if (text === "") return undefined;
  return contentType.includes("json") ? parseJson(text) : text;
}
