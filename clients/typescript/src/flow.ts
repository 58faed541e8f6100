import { type Duration, durationText } from "./duration.js";
import { ApiError, FlowExists, OutcomeUnknown } from "./errors.js";
import { type Api, resultOf, segment, type WaitOptions, waitFor } from "./handle.js";
import { parseJson } from "./json.js";
import type { Hooks } from "./meta.js";
import { Tries } from "./nodes.js";
import { flowFile, type Step } from "./step.js";

export type FlowState = "running" | "completed" | "failed" | "cancelled";

export interface FlowOptions {
  /** A second flow with this id is refused until the first one is deleted. Default: a random one. */
  id?: string | undefined;
  /** How long the flow is kept after its end. Default 1 hour. */
  retention?: Duration | undefined;
  /** The W3C trace context that its jobs continue. */
  traceparent?: string | undefined;
  signal?: AbortSignal | undefined;
}

export interface FlowInfo {
  id: string;
  state: FlowState;
  startedAt: Date;
  finishedAt: Date | undefined;
  steps: StepInfo[];
  /** It was cancelled, and some jobs have not ended yet. */
  cancelling: boolean;
}

export interface StepInfo {
  step: string;
  kind: string;
  queue: string;
  after: string[];
  state: "blocked" | "running" | "completed" | "failed" | "skipped";
  jobs: number;
  completed: number;
  failed: number;
  /** Those of the failed jobs that wait behind a dead strict job of this flow. Absent if there is none. */
  held?: number;
  /** Absent if no job was skipped. */
  skipped?: number;
  /** It has started after a failure that a retry has taken back. */
  outdated?: boolean;
  /** Always undefined. */
  waitsFor: string | undefined;
  startedAt?: Date;
  finishedAt?: Date;
  /** Only `FlowHandle.get` sets it, and only with the role read. */
  wait?: StepWait;
}

/** What the oldest open job of a running step waits for, or one that is stuck. */
export interface StepWait {
  job: string;
  /** For people. It completes the words "It waits for". */
  reason: string;
  /** When the job last advanced. */
  since: Date;
  stuck: boolean;
  /** What an operator can do. */
  advice: string | undefined;
}

/** A job of a step. Inputs have ended, so they are never open. */
export interface FlowJob<Result = unknown> {
  step: string;
  index: number;
  id: string;
  state: "open" | "completed" | "failed";
  /** One that is not JSON comes as a Uint8Array. */
  result: Result | undefined;
  error: string | undefined;
  /** Present if it has failed and was skipped, so that it does not fail its step, or if its step is skipped. */
  skipped?: true;
}

/** @internal A FlowJob as a node sends it. */
export type SentJob = Omit<FlowJob, "result" | "error"> & { result?: unknown; result_base64?: string; error?: string };

interface SentFlow {
  id: string;
  state: FlowState;
  cancelling?: boolean;
  warnings?: string[];
  started_at: string;
  finished_at?: string | null;
  steps: SentStep[];
}

interface SentStep extends Omit<StepInfo, "waitsFor" | "startedAt" | "finishedAt" | "wait"> {
  waits_for?: string;
  started_at?: string;
  finished_at?: string;
  wait?: { job: string; for: string; since: string; stuck: boolean; advice?: string };
}

interface Abortable {
  signal?: AbortSignal | undefined;
}

const warned = new Set<string>(); // each warning about a flow is logged once

const slowestStart = 100; // bytes a millisecond; a node that stores a flow more slowly counts as silent

/** A started flow. Its calls throw an ApiError with the status 404 if it was removed, or is no longer kept. */
export class FlowHandle {
  readonly id: string;
  readonly #api: Api;
  readonly #path: string;

  /** @internal */
  constructor(api: Api, id: string) {
    this.id = id;
    this.#api = api;
    this.#path = `/v1/flows/${segment("id", id)}`;
  }

  /** Returns the state of the flow and of its steps. */
  async get({ signal }: Abortable = {}): Promise<FlowInfo> {
    return infoOf(await send(this.#api, "GET", this.#path, signal));
  }

  /**
   * Returns the flow when it has ended, also if it has failed. It waits through restarts of nodes and Redis.
   * @throws TimeoutError, or the reason of the signal
   */
  async wait(options: WaitOptions = {}): Promise<FlowInfo> {
    const hasEnded = ({ state }: SentFlow): boolean => ["completed", "failed", "cancelled"].includes(state);
    return infoOf(await waitFor(this.#api, `flow ${this.id}`, this.#path, hasEnded, options));
  }

  /** Yields the jobs of a step in order, or only the failed ones. They are read in pages. */
  async *jobs<Result = unknown>(
    step: string,
    { failed, signal }: Abortable & { failed?: boolean | undefined } = {},
  ): AsyncGenerator<FlowJob<Result>, void> {
    const path = `${this.#path}/steps/${segment("step", step)}`;
    for await (const page of pages<{ jobs: SentJob[] }>(this.#api, path, failed ? { failed: "true" } : {}, signal)) {
      yield* page.jobs.map(flowJobOf<Result>);
    }
  }

  /** Runs the failed jobs again. It returns false if the flow has completed or is cancelled. */
  retry({ signal }: Abortable = {}): Promise<boolean> {
    return this.#change("POST", "/retry", "/problems/wrong-state", signal);
  }

  /** Gives up the failed jobs of a step, or the one with an index. It returns false if there is none. */
  async skip(step: string, { index, signal }: Abortable & { index?: number | undefined } = {}): Promise<boolean> {
    const path = `/steps/${segment("step", step)}/skip${index === undefined ? "" : `?index=${index}`}`;
    return await this.#change("POST", path, "/problems/wrong-state", signal);
  }

  /**
   * Retries the flow, and runs its outdated steps again.
   * @throws an ApiError with the status 409 if there is nothing to run
   */
  async retryOutdated({ signal }: Abortable = {}): Promise<void> {
    await send(this.#api, "POST", `${this.#path}/retry?outdated=true`, signal);
  }

  /** Cancels the jobs, and starts no more steps. It returns false if the flow has completed. */
  cancel({ signal }: Abortable = {}): Promise<boolean> {
    return this.#change("POST", "/cancel", "/problems/wrong-state", signal);
  }

  /**
   * Removes the flow, and frees its id. It returns false if the flow is gone.
   * @throws an ApiError with the status 409 while the flow runs
   */
  remove({ signal }: Abortable = {}): Promise<boolean> {
    return this.#change("DELETE", "", "/problems/not-found", signal);
  }

  /** Returns false for a refusal of the expected type. */
  async #change(method: string, suffix: string, expected: string, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      await send(this.#api, method, this.#path + suffix, signal);
      return true;
    } catch (error) {
      if (error instanceof ApiError && error.type === expected) return false;
      throw error;
    }
  }
}

/** @internal Each start has an id, so a repeat starts no second flow. */
export async function startFlow(
  api: Api,
  steps: Iterable<Step>,
  { id = crypto.randomUUID(), retention, signal }: FlowOptions,
  trace: Record<string, string>,
  hooks: Hooks,
): Promise<FlowHandle> {
  const flow = new FlowHandle(api, id);
  const query = new URLSearchParams({ id });
  if (retention !== undefined) query.set("retention", durationText("retention", retention));
  const body = await flowFile(steps, hooks);
  const wait = body.length / slowestStart;
  const headers = { ...trace, "content-type": "application/jsonl" };
  const call = { method: "POST", path: `/v1/flows?${query}`, body, headers, wait, signal, read: parseJson };
  const tries = new Tries();
  const started = await api.nodes.repeat(call, api.retryFor + wait, tries).catch((error: unknown) => {
    if (error instanceof FlowExists && tries.uncertain) return;
    throw error instanceof OutcomeUnknown ? new OutcomeUnknown(error.message, id) : error;
  });
  for (const text of (started as SentFlow | undefined)?.warnings ?? []) {
    if (warned.has(text)) continue;
    if (warned.size >= 100) warned.clear();
    warned.add(text);
    console.warn(`kelpie: flow ${id}: ${text}`);
  }
  return flow;
}

/** @internal */
export async function* listFlows(api: Api, state?: FlowState, signal?: AbortSignal): AsyncGenerator<FlowInfo, void> {
  for await (const page of pages<{ flows: SentFlow[] }>(api, "/v1/flows", state ? { state } : {}, signal)) {
    yield* page.flows.map(infoOf);
  }
}

/** @internal */
export function flowJobOf<Result>(job: SentJob): FlowJob<Result> {
  const { step, index, id, state, error, skipped } = job;
  return { step, index, id, state, result: resultOf(job) as Result, error, ...(skipped && { skipped }) };
}

function send<T>(api: Api, method: string, path: string, signal: AbortSignal | undefined): Promise<T> {
  const read = (text: string): T => (method === "DELETE" ? undefined : parseJson(text)) as T;
  return api.nodes.repeat({ method, path, signal, read }, api.retryFor);
}

async function* pages<T>(api: Api, path: string, filter: Record<string, string>, signal?: AbortSignal) {
  const query = new URLSearchParams(filter);
  for (;;) {
    const page = await send<T & { next: string | null }>(api, "GET", `${path}?${query}`, signal);
    yield page;
    if (!page.next) return;
    query.set("cursor", page.next);
  }
}

function infoOf({ id, state, cancelling = false, started_at, finished_at, steps }: SentFlow): FlowInfo {
  return {
    id,
    state,
    cancelling,
    startedAt: new Date(started_at),
    finishedAt: finished_at ? new Date(finished_at) : undefined,
    steps: steps.map((sent) => {
      const { step, kind, queue, after, state, jobs, completed, failed, held, skipped, outdated, waits_for } = sent;
      const counts = { jobs, completed, failed, ...(held && { held }), ...(skipped && { skipped }) };
      const notes = { ...(outdated && { outdated }), waitsFor: waits_for || undefined };
      return { step, kind, queue, after, state, ...counts, ...notes, ...progressOf(sent) };
    }),
  };
}

function progressOf({ started_at, finished_at, wait }: SentStep): Partial<StepInfo> {
  return {
    ...(started_at && { startedAt: new Date(started_at) }),
    ...(finished_at && { finishedAt: new Date(finished_at) }),
    ...(wait && {
      wait: { job: wait.job, reason: wait.for, since: new Date(wait.since), stuck: wait.stuck, advice: wait.advice },
    }),
  };
}
