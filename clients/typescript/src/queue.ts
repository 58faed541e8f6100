// Lets a program operate a queue: count its jobs, pause or limit it, and retry its dead jobs. The nodes (Kelpie's
// servers) apply each change, so it holds for all workers of the queue and not only for this process.

import { type Duration, durationText } from "./duration.js";
import { OutcomeUnknown, Unavailable } from "./errors.js";
import { type Api, segment } from "./handle.js";
import { parseJson } from "./json.js";
import { failed, Tries } from "./nodes.js";
import { checkNames, type FieldTable, translate } from "./options.js";
import { countJobs } from "./values.js";

/** The number of jobs in each state of a queue, and the settings that can keep jobs from starting. */
export interface QueueCounts {
  /** Jobs that are due, and wait for a worker. */
  waiting: number;
  /** Jobs that wait for their due time, a retry or a signal. */
  delayed: number;
  /** Jobs that workers are running. */
  active: number;
  /** Jobs that have failed for good. */
  dead: number;
  /** True if the queue is paused, so that no job starts. */
  paused: boolean;
  /** The maximum number of active jobs across all workers. 0 means no limit. */
  limit: number;
}

/** The options of `QueueHandle.retryDead`. */
export interface RetryDeadOptions {
  /** Retries only jobs of this kind (job type). */
  kind?: string | undefined;
  /** Retries only jobs whose last error contains this text. */
  error?: string | undefined;
  /** Spreads the retries evenly over this period. Default: all jobs are due immediately. */
  over?: Duration | undefined;
  /** Aborts the call. */
  signal?: AbortSignal | undefined;
}

interface Abortable {
  /** Aborts the call. */
  signal?: AbortSignal | undefined;
}

const retryFields: FieldTable<Omit<RetryDeadOptions, "signal">> = {
  kind: (kind) => ({ kind: filled("kind", kind) }),
  error: (error) => ({ error: filled("error", error) }),
  over: (over) => ({ over: durationText("over", over) }),
};

const longestRetry = 600_000;

/**
 * A reference to a queue, from `Kelpie.queue`. For `counts` the token needs the role `read`, and for the other
 * methods the role `operate`.
 */
export class QueueHandle {
  /** The queue's name. */
  readonly name: string;
  readonly #api: Api;
  readonly #path: string;

  /** @internal */
  constructor(api: Api, name: string) {
    this.name = name;
    this.#api = api;
    this.#path = `/v1/queues/${segment("queue", name)}`;
  }

  /**
   * Returns the number of jobs in each state, and whether the queue is paused or limited.
   * @throws an ApiError with the status 404 if the queue has had no job, worker or limit yet
   */
  async counts(options: Abortable = {}): Promise<QueueCounts> {
    const { waiting, delayed, active, dead, paused, limit } = await this.#send<QueueCounts>("GET", undefined, options);
    return { waiting, delayed, active, dead, paused, limit };
  }

  /** Pauses the queue for all workers: no further jobs start until `resume`. Running jobs continue. */
  async pause(options: Abortable = {}): Promise<void> {
    await this.#send("PATCH", { paused: true }, options);
  }

  /** Lets the jobs of a paused queue start again. */
  async resume(options: Abortable = {}): Promise<void> {
    await this.#send("PATCH", { paused: false }, options);
  }

  /**
   * Sets the maximum number of jobs that run at a time, across all workers. 0 removes the limit. The call creates
   * the queue if it does not exist.
   */
  async limit(active: number, options: Abortable = {}): Promise<void> {
    if (!Number.isInteger(active) || active < 0) throw new TypeError(`limit ${active}: must be a whole number from 0`);
    await this.#send("PATCH", { limit: active, create: true }, options);
  }

  /**
   * Retries the queue's dead jobs (the jobs that have failed for good), each with all its attempts again. Returns
   * the number of retried jobs.
   * @throws OutcomeUnknown if only some jobs may have been retried. In that case, call it again
   */
  async retryDead({ signal, ...options }: RetryDeadOptions = {}): Promise<number> {
    const { nodes, retryFor } = this.#api;
    const filter = translate(retryFields, options);
    const read = (text: string) => parseJson(text) as { jobs: number; done: number; complete: boolean; error?: string };
    const count = { method: "POST", path: `${this.#path}/dead/retry`, body: JSON.stringify(filter), signal, read };
    if ((await nodes.repeat(count, retryFor)).jobs === 0) return 0;

    // More jobs may die after the count, so `expect` allows any number. The call is not repeated after a lost
    // answer, because a repeat could retry a job that has died again.
    const body = JSON.stringify({ ...filter, expect: Number.MAX_SAFE_INTEGER });
    const tries = new Tries();
    const answer = await nodes.round({ ...count, body, unsafe: true, timeout: longestRetry }, tries);
    if (answer === failed) {
      signal?.throwIfAborted();
      if (!tries.uncertain) throw new Unavailable(`no node is available: ${tries.describe()}`);
      throw new OutcomeUnknown(`some jobs may be retried: ${tries.describe()}`);
    }
    if (!answer.complete)
      throw new OutcomeUnknown(`the retry has stopped after ${countJobs(answer.done)}: ${answer.error}`);
    return answer.done;
  }

  #send<T>(method: string, fields: object | undefined, options: Abortable): Promise<T> {
    checkNames(options, { signal: true });
    const read = (text: string): T => parseJson(text) as T;
    const call = { method, path: this.#path, body: JSON.stringify(fields), signal: options.signal, read };
    return this.#api.nodes.repeat(call, this.#api.retryFor);
  }
}

/** Refuses an empty filter, which a node would treat as no filter, and so retry all dead jobs. */
function filled(name: string, text: string): string {
  if (text === "") throw new TypeError(`${name} "": leave it out to take all jobs`);
  return text;
}
