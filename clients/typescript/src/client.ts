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

export interface KelpieOptions extends ConnectionOptions {
  /** How long a call is repeated while no node answers. Default 10 s. */
  retryFor?: Duration | undefined;
  /** Returns the W3C trace context of the caller. Default: that of the job whose handler runs. */
  traceparent?: (() => string | undefined) | undefined;
  /** Sends each call with this function, which ignores `ca`, `cert` and `proxy`. Workers do not use it. */
  fetch?: typeof fetch | undefined;
}

/** Options of an enqueue that are not stored with the job. */
export interface CallOptions {
  /** A repeat with this key stores nothing. Default: a random one. */
  idempotencyKey?: string | undefined;
  /** The W3C trace context that the job continues. */
  traceparent?: string | undefined;
  signal?: AbortSignal | undefined;
}

export interface RequestOptions {
  /** How long a node may take to answer. Default: `requestTimeout`. */
  timeout?: Duration | undefined;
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

/** A client of the nodes. It connects at its first call, and needs no closing. */
export class Kelpie {
  readonly #hooks = new Hooks();
  readonly #connection: Connection;
  readonly #api: Api;
  readonly #sharing: Sharing;
  readonly #traceparent: KelpieOptions["traceparent"];

  constructor(options: KelpieOptions = {}) {
    checkNames(options, optionNames);
    const connection = connectionOf(options);
    const { transport, usesSockets } = chooseTransport(connection, options.fetch);
    this.#connection = connection;
    this.#api = { nodes: new Nodes(connection, transport), retryFor: millis("retryFor", options.retryFor ?? 10_000) };
    this.#sharing = new Sharing(this.#api.nodes, usesSockets);
    this.#traceparent = options.traceparent;
  }

  /** Adds a hook that sets metadata. It runs for each enqueued job and each step of a flow, but not for schedules. */
  onEnqueue(hook: EnqueueHook): this {
    this.#hooks.add(hook);
    return this;
  }

  /**
   * Stores a job. Give its definition, or the kind of another program.
   * @throws Unavailable if the job is not stored, OutcomeUnknown if it may be, an ApiError if a node refuses it
   */
  enqueue<Input, Result>(
    job: JobDefinition<Input, Result, unknown>,
    ...args: Arguments<NoInfer<Input>, Overrides & CallOptions>
  ): Promise<JobHandle<Result>>;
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
   * Stores any number of jobs, and returns their handles in the same order. A job that fails affects
   * only the later jobs of its strict group, which fail too.
   * @throws EnqueueManyError with the outcome of each job
   */
  enqueueMany<Result = unknown>(
    jobs: Iterable<JobRequest<Result>>,
    options?: CallOptions,
  ): Promise<JobHandle<Result>[]>;
  async enqueueMany(jobs: Iterable<JobRequest>, options: CallOptions = {}): Promise<JobHandle[]> {
    checkNames(options, { idempotencyKey: true, traceparent: true, signal: true });
    return enqueueAll(this.#api, jobs, this.#envelope(options), this.#hooks);
  }

  /** Returns the handle of a stored job, by its definition or its queue. It does no I/O. */
  job<Result = unknown>(queue: Definition<Result> | string, id: string): JobHandle<Result> {
    if (typeof queue === "string") return new JobHandle(this.#api, queue, id);
    return new JobHandle(this.#api, queueOf(queue.options), id, { definition: queue });
  }

  /** Returns the handle of a queue, by its name or a definition. It does no I/O. */
  queue(queue: Definition | string): QueueHandle {
    return new QueueHandle(this.#api, typeof queue === "object" ? queueOf(queue.options) : queue);
  }

  /**
   * Starts a flow. If a step is wrong, nothing starts.
   * @throws FlowExists, and the errors of `enqueue`
   */
  async startFlow(steps: Iterable<Step>, options: FlowOptions = {}): Promise<FlowHandle> {
    checkNames(options, { id: true, retention: true, traceparent: true, signal: true });
    return startFlow(this.#api, steps, options, this.#trace(options.traceparent), this.#hooks);
  }

  /** Returns the handle of a started flow. It does no I/O. */
  flow(id: string): FlowHandle {
    return new FlowHandle(this.#api, id);
  }

  /** Yields all flows or those in one state, newest first. They are read in pages. */
  flows(
    options: { state?: FlowState | undefined; signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<FlowInfo, void> {
    checkNames(options, { state: true, signal: true });
    return listFlows(this.#api, options.state, options.signal);
  }

  /** Sets the schedules of an app and removes its other ones, all or nothing. */
  syncSchedules(app: string, schedules: Iterable<ScheduleDefinition>, options: SyncOptions): Promise<ScheduleSync> {
    return syncSchedules(this.#api, app, schedules, options);
  }

  /** Creates or replaces a schedule. A repeat changes nothing. For schedules in the code, see `syncSchedules`. */
  async setSchedule(name: string, cron: string, job: JobRequest, options: ScheduleOptions = {}): Promise<Schedule> {
    const body = await encodeSchedule(cron, job, options);
    const path = `/v1/schedules/${segment("name", name)}`;
    const call = { method: "PUT", path, body, headers: this.#trace(), read: readAny };
    return this.#api.nodes.repeat(call, this.#api.retryFor) as Promise<Schedule>;
  }

  /** Removes a schedule if it exists. Its jobs stay. */
  async removeSchedule(name: string): Promise<void> {
    try {
      await this.#call("DELETE", `/v1/schedules/${segment("name", name)}`);
    } catch (error) {
      if (!(error instanceof ApiError && error.status === 404)) throw error;
    }
  }

  async schedules(): Promise<Schedule[]> {
    return (await this.#call<{ schedules: Schedule[] }>("GET", "/v1/schedules")).schedules;
  }

  /**
   * Calls any route of the API, such as `request("GET", "/v1/queues")`, and returns the answer. A POST
   * is repeated only if it has certainly not taken effect.
   */
  async request<T = unknown>(method: string, path: string, body?: unknown, options?: RequestOptions): Promise<T> {
    if (!/^\/[!-~]*$/.test(path)) throw new TypeError(`path ${path}: must be percent-encoded and begin with /`);
    if (!/^[a-z]+$/i.test(method)) throw new TypeError(`method ${method}: must be a word such as GET`);
    if (body !== undefined && /^(GET|HEAD)$/i.test(method)) throw new TypeError(`body: a ${method} has none`);
    return this.#call(method.toUpperCase(), path, toJson(body, { bigint: true }), options);
  }

  /** @internal For the thread of a worker. */
  connection(): Connection {
    return this.#connection;
  }

  /** @internal For the test helper. */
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
