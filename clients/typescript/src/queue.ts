import { type Duration, durationText } from "./duration.js";
import { OutcomeUnknown, Unavailable } from "./errors.js";
import { type Api, segment } from "./handle.js";
import { parseJson } from "./json.js";
import { failed, Tries } from "./nodes.js";
import { checkNames, type FieldTable, translate } from "./options.js";
import { countJobs } from "./values.js";

/** How many jobs a queue has in each state, and what holds them back. */
export interface QueueCounts {
  waiting: number;
  delayed: number;
  active: number;
  dead: number;
  paused: boolean;
  /** How many jobs may be active at a time. 0 means no limit. */
  limit: number;
}

export interface RetryDeadOptions {
  /** Only jobs of this kind. */
  kind?: string | undefined;
  /** Only jobs whose last error has this text. */
  error?: string | undefined;
  /** Spreads the jobs evenly over this time. Default: all are due at once. */
  over?: Duration | undefined;
  signal?: AbortSignal | undefined;
}

interface Abortable {
  signal?: AbortSignal | undefined;
}

const retryFields: FieldTable<Omit<RetryDeadOptions, "signal">> = {
  kind: (kind) => ({ kind: filled("kind", kind) }),
  error: (error) => ({ error: filled("error", error) }),
  over: (over) => ({ over: durationText("over", over) }),
};

const longestRetry = 600_000;

/** A queue. `counts` needs a token with the role read, and the other calls one with the role operate. */
export class QueueHandle {
  readonly name: string;
  readonly #api: Api;
  readonly #path: string;

  /** @internal */
  constructor(api: Api, name: string) {
    this.name = name;
    this.#api = api;
    this.#path = `/v1/queues/${segment("queue", name)}`;
  }

  /** @throws an ApiError with the status 404 if the queue has had no job, worker or limit yet */
  async counts(options: Abortable = {}): Promise<QueueCounts> {
    const { waiting, delayed, active, dead, paused, limit } = await this.#send<QueueCounts>("GET", undefined, options);
    return { waiting, delayed, active, dead, paused, limit };
  }

  /** Lets no more jobs start. Running jobs go on. */
  async pause(options: Abortable = {}): Promise<void> {
    await this.#send("PATCH", { paused: true }, options);
  }

  async resume(options: Abortable = {}): Promise<void> {
    await this.#send("PATCH", { paused: false }, options);
  }

  /** Sets how many jobs may be active at a time, over all workers. 0 removes the limit. It creates the queue. */
  async limit(active: number, options: Abortable = {}): Promise<void> {
    if (!Number.isInteger(active) || active < 0) throw new TypeError(`limit ${active}: must be a whole number from 0`);
    await this.#send("PATCH", { limit: active, create: true }, options);
  }

  /**
   * Gives the dead jobs all their attempts again, and returns how many it has retried.
   * @throws OutcomeUnknown if it may have retried only some. Call it again then
   */
  async retryDead({ signal, ...options }: RetryDeadOptions = {}): Promise<number> {
    const { nodes, retryFor } = this.#api;
    const filter = translate(retryFields, options);
    const read = (text: string) => parseJson(text) as { jobs: number; done: number; complete: boolean; error?: string };
    const count = { method: "POST", path: `${this.#path}/dead/retry`, body: JSON.stringify(filter), signal, read };
    if ((await nodes.repeat(count, retryFor)).jobs === 0) return 0;

    // Jobs may die after the count. A repeat could retry a job that has died again, so there is only one round.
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

/** A node takes an empty filter for none. */
function filled(name: string, text: string): string {
  if (text === "") throw new TypeError(`${name} "": leave it out to take all jobs`);
  return text;
}
