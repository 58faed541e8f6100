// Handlers of many jobs. Each job is an ordinary attempt, whose handler joins a list and waits for the call.

import { AsyncResource } from "node:async_hooks";
import { types } from "node:util";
import { type Duration, millis } from "../duration.js";
import { checkNames } from "../options.js";
import type { Attempt } from "./attempt.js";
import { type Job, TimedOut, type WritingJob } from "./job.js";
import { released } from "./outcome.js";
import { timeoutOf } from "./protocol.js";
import type { HandleOptions } from "./retry-on.js";
import { JobSuspended } from "./saved.js";

export interface ManyOptions extends HandleOptions {
  /** The most jobs in a call, from 2 to 1,000. Each job needs a slot, so `concurrency` caps it. */
  size: number;
  /** How long the first job waits for others, at most 1 minute. Default 50 ms. */
  wait?: Duration | undefined;
}

/** A job in a call of many. It cannot save values or wait for signals, and its `progress` ignores a stop. */
export interface ManyJob<Data = unknown> extends Job<Data>, Pick<WritingJob<Data>, "write"> {
  readonly meta: WritingJob["meta"];
}

/**
 * Returns a result or an Error for each job, or nothing to complete all. If it throws, all fail.
 * The signal aborts when a job times out or loses its lease, when all are cancelled, or at a forced stop.
 */
export type ManyHandler<Data, Result> = (
  jobs: readonly ManyJob<Data>[],
  call: { readonly signal: AbortSignal },
) => Answer<Result> | Promise<Answer<Result>>;

// biome-ignore lint/suspicious/noConfusingVoidType: a function without a return statement must fit
type Answer<Result> = readonly (Result | Error)[] | void;

/** @internal A handler with its checked options. */
export interface Many {
  kind: string;
  size: number;
  wait: number;
  handler: ManyHandler<never, unknown>;
  /** The async context of the calls. It is that of no job. */
  scope: AsyncResource;
}

/** @internal */
export function manyOf(kind: string, options: ManyOptions, handler: Many["handler"]): Many {
  checkNames(options, { size: true, wait: true, retryOn: true });
  const { size, wait: duration = 50 } = options;
  const wait = millis(`wait of ${kind}`, duration);
  const faults = [
    !(Number.isInteger(size) && size >= 2 && size <= 1000) && `size ${size}: must be a whole number from 2 to 1000`,
    (wait > 60_000 || String(duration).startsWith("-")) && `wait ${duration}: must be 0 to 1 minute`,
    typeof handler !== "function" && "handler: must be a function",
  ].filter(Boolean);
  if (faults.length > 0) throw new TypeError(`kind ${kind}: ${faults.join("; ")}`);
  return { kind, size, wait, handler, scope: new AsyncResource("KelpieMany") };
}

interface Member {
  job: Attempt;
  resolve(result: unknown): void;
  reject(error: unknown): void;
  call?: Call;
}

/** @internal The jobs of one kind that wait for their call. */
export class JobList {
  size: number;
  readonly #many: Many;
  readonly #onCall: (jobs: Attempt[]) => void;
  readonly #members = new WeakMap<Attempt, Member>(); // also those in a call
  readonly #waiting = new Set<Member>();
  #timer: { dueAt: number; clear(): void } | undefined;
  #mayWait = true;

  constructor(many: Many, onCall: (jobs: Attempt[]) => void) {
    this.size = many.size;
    this.#many = many;
    this.#onCall = onCall;
  }

  /** Ends with the outcome of the job, after its call has returned. */
  join(job: Attempt): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (job.stopped) throw job.stopped;
      const member = { job, resolve, reject };
      this.#members.set(job, member);
      // A bad neighbour must not make a job dead, and a suspect must not crash its neighbours.
      if (job.attempt >= job.maxAttempts || job.suspect) return this.#start([member]);
      this.#waiting.add(member);
      if (this.#waiting.size >= this.size || !this.#mayWait) return this.flush();
      const wait = Math.min(this.#many.wait, timeoutOf(job.leased) / 10);
      const dueAt = performance.now() + wait;
      if (this.#timer && this.#timer.dueAt <= dueAt) return;
      this.#timer?.clear();
      this.#timer = { dueAt, clear: job.after(wait, () => this.flush()) };
    });
  }

  /** Starts a call with the jobs that wait. */
  flush(): void {
    this.#timer?.clear();
    this.#timer = undefined;
    const members = [...this.#waiting].sort((a, b) => a.job.fence - b.job.fence);
    this.#waiting.clear();
    if (members.length > 0) this.#start(members);
  }

  /** While its worker stops or pauses, no job waits. */
  allowWaits(mayWait: boolean): void {
    this.#mayWait = mayWait;
    if (!mayWait) this.flush();
  }

  noteStop(job: Attempt): void {
    const member = this.#members.get(job);
    member?.call?.noteStop(job);
    if (!member || !this.#waiting.delete(member)) return;
    member.reject(job.stopped);
    if (this.#waiting.size === 0) this.flush(); // ends the timer
  }

  /** Says whether the call of a stopped job rightly goes on for its other jobs. */
  goesOn(job: Attempt): boolean {
    return this.#members.get(job)?.call?.goesOn === true;
  }

  /** Says whether the error has failed a whole call of several jobs. It may be the fault of another one. */
  isShared(job: Attempt, error: unknown): boolean {
    return this.#members.get(job)?.call?.sharedErrors.has(error) === true;
  }

  #start(members: Member[]): void {
    const call = new Call(members);
    for (const member of members) member.call = call;
    this.#onCall(members.map(({ job }) => job));
    this.#many.scope.runInAsyncScope(() => queueMicrotask(() => void call.run(this.#many)));
  }
}

class Call {
  readonly sharedErrors = new Set<unknown>();
  readonly #members: Member[];
  readonly #abort = new AbortController();
  #abortedBy: Attempt | undefined;
  #hasReturned = false;

  constructor(members: Member[]) {
    this.#members = members;
  }

  get goesOn(): boolean {
    return !this.#hasReturned && !this.#abortedBy;
  }

  noteStop(job: Attempt): void {
    if (!this.goesOn) return;
    if (job.stopped?.reason === "cancelled" && !this.#members.every((member) => member.job.stopped)) return;
    this.#abortedBy = job;
    this.#abort.abort(job.stopped);
  }

  /** Never rejects. */
  async run({ kind, handler }: Many): Promise<void> {
    const members = this.#members;
    const { signal } = this.#abort;
    let knowsSignal = false;
    try {
      // Frozen, because a sort in place would give each job the result of another.
      const jobs = Object.freeze(members.map(({ job }) => job as ManyJob as ManyJob<never>));
      const answer: unknown = await handler(jobs, {
        get signal() {
          knowsSignal = true;
          return signal;
        },
      });
      if (answer === undefined && knowsSignal) signal.throwIfAborted(); // it may have left work undone
      const results = resultsOf(kind, answer, jobs.length);
      for (const [i, member] of members.entries()) {
        const result = results[i];
        if (!isError(result)) member.resolve(result);
        else if (signal.aborted && [result, result.cause].includes(signal.reason)) this.#fail(member, result);
        else member.reject(result);
      }
    } catch (error) {
      for (const member of members) this.#fail(member, error);
    }
    this.#hasReturned = true;
  }

  /** Ends a job whose call has failed. After an abort, the cause of that decides. */
  #fail({ job, reject }: Member, error: unknown): void {
    let cause = error;
    if (job.stopped) cause = job.stopped;
    else if (this.#abortedBy)
      cause = this.#abortedBy.hasTimedOut ? new TimedOut() : job.end(new JobSuspended(released));
    if (this.#members.length > 1) this.sharedErrors.add(cause);
    reject(cause);
  }
}

function resultsOf(kind: string, answer: unknown, count: number): unknown[] {
  if (answer === undefined) return [];
  if (Array.isArray(answer) && answer.length === count) return answer;
  const what = Array.isArray(answer) ? `an array of length ${answer.length}` : "a value that is no array";
  throw new TypeError(
    `the handler of ${kind} returned ${what}: must be an array of length ${count}, one entry for each job, or undefined`,
  );
}

/** Jest gives tests another Error than Node's own modules have. */
function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value);
}
