// What the author of a handler sees of a running job: the `job` argument, and the errors that say why a handler
// must stop. attempt.ts implements the interface.

import { brand } from "../brand.js";
import type { StandardSchema } from "../definition.js";
import type { Duration } from "../duration.js";
import { KelpieError } from "../errors.js";
import type { FlowJob } from "../flow.js";
import type { Meta } from "../meta.js";

const stopTexts = {
  cancelled: "the job was cancelled",
  lost: "the job has timed out or failed, was removed, or belongs to another attempt",
  unreachable: "no node has answered for a whole lease",
  shutdown: "the worker was shut down",
};

/**
 * Why a handler must stop:
 * - "cancelled": the job was cancelled.
 * - "lost": the job has timed out or failed, was removed, or was given to another attempt.
 * - "unreachable": no server has answered for the length of the worker's `lease`.
 * - "shutdown": the worker is shutting down, and waits no longer for the handler.
 */
export type StopReason = keyof typeof stopTexts;

/**
 * Tells a handler that it must stop, for example after a cancel or a timeout. It is the abort reason of
 * `job.signal`, and `job.check` throws it. If you catch it, throw it again.
 */
export class JobStopped extends KelpieError {
  override name = "JobStopped";

  constructor(
    /** Why the handler must stop. */
    readonly reason: StopReason,
  ) {
    super(stopTexts[reason]);
  }
}

/**
 * The error that `onError` receives when an attempt exceeds its timeout. Its stack shows where the handler was, if
 * that is known.
 */
export class TimedOut extends KelpieError {
  override name = "TimedOut";

  constructor(place = "") {
    super("the handler did not return in time");
    this.stack = `TimedOut: ${this.message}${place}`;
  }
}

brand({ JobStopped, TimedOut });

/** @internal Returns the frames of a stack, each after a line break. */
export function framesOf(error: unknown): string {
  return (error instanceof Error && /\n +at .*/s.exec(String(error.stack))?.[0]) || "";
}

/**
 * The running attempt of a job, as handlers and middleware receive it.
 *
 * `save`, `load`, `once` and `waitFor` let long work survive retries and deploys. These methods can end the current
 * run by throwing JobSuspended. The handler later starts again from its first line, on any worker, and finds its
 * saved values. That uses no attempt. Invalid input throws a Discard. Do not swallow either error. If you pass a
 * schema and the stored value does not match it, the attempt fails.
 */
export interface Job<Data = unknown> {
  /** The job's id. It is the same in all attempts. */
  readonly id: string;
  /** The name of the job's queue. */
  readonly queue: string;
  /** The name of the job type, as given to `defineJob`. */
  readonly kind: string;
  /** The payload. If the definition has a schema, this is the schema's output. */
  readonly data: Data;
  /** The metadata that the job was enqueued with. */
  readonly meta: Meta;
  /** The job's option `group`, such as a tenant id. */
  readonly group: string | undefined;
  /** The job's option `order`. If it is set, the jobs of the group run one at a time. */
  readonly order: "strict" | "skip-dead" | undefined;
  /** The id of the flow (workflow) that the job belongs to, if any. */
  readonly flow: string | undefined;
  /** The name of the job's step in that flow. */
  readonly step: string | undefined;
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
  /** The maximum number of attempts, including the first. */
  readonly maxAttempts: number;
  /**
   * A fencing token: a number that rises with each attempt. Store it with your writes and reject writes with a
   * lower number, so that an older attempt that still runs cannot overwrite them.
   */
  readonly fence: number;
  /** When the job was first due. For the job of a schedule, that is the scheduled time. */
  readonly dueAt: Date;
  /** When this attempt times out. Saving a changed value after half of the timeout extends the deadline. */
  readonly deadline: Date;
  /** True if the job was running during at least two crashes of workers, and so may be their cause. */
  readonly suspect: boolean;
  /** The job's W3C trace context. Use it as the parent of your spans. */
  readonly traceparent: string | undefined;
  /**
   * Aborts with a JobStopped when the handler must stop, as after a cancel or a timeout. Pass it to `fetch` and to
   * your database driver.
   */
  readonly signal: AbortSignal;
  /**
   * Reports progress from 0 to 100, which `JobHandle.progress` returns. It throws JobStopped if the handler must
   * stop.
   */
  progress(percent: number, text?: string): void;
  /** Adds a line to the job's log, which keeps the last 20 lines. */
  log(line: string): void;
  /**
   * Pauses the job's group for this long after this attempt, up to 24 hours, for example when a tenant hits a rate
   * limit. No job of the group starts meanwhile. The outcome of this job still depends on what the handler returns
   * or throws. If several pauses are requested, the longest applies. For a job without a group it does nothing.
   */
  holdGroup(duration: Duration): void;
  /**
   * In a flow, iterates in order over the jobs of the steps that this step lists in `inputs`, or over the jobs of
   * one such step. It fetches them page by page. If a page cannot be fetched, it throws a Snooze, so that the job
   * runs again later. Do not swallow that error.
   */
  inputs<Result = unknown>(step?: string): AsyncGenerator<FlowJob<Result>, void>;
  /** Like `inputs`, but iterates over the results of the step's completed jobs. */
  results<Result = unknown>(step: string): AsyncGenerator<Result, void>;
  /**
   * Returns the result of an input step with one job. Unless exactly one job of that step has completed, it throws
   * a Discard.
   */
  result<Result = unknown>(step: string): Promise<Result>;
  /**
   * In a flow, adds a job to one of the steps that this step lists in `addsTo`. The job is added only if this
   * attempt completes. An invalid job throws a Discard.
   */
  add<Input = unknown>(step: string, data?: Input): void;
  /** Waits for this long. It rejects with JobStopped as soon as the handler must stop. */
  sleep(duration: Duration): Promise<void>;
  /** Throws JobStopped if the handler must stop. Call it between the steps of long work. */
  check(): void;
  /**
   * Saves a checkpoint: a JSON value that later runs of this job read with `load`. A job can use 200 names and
   * 64 KiB of values.
   *
   * After saving, the job yields if the worker is shutting down, or if the value has changed and half of the
   * timeout has passed: `save` throws JobSuspended, and the handler starts again with a fresh timeout. `save` does
   * not yield while a `once` is unfinished, or if the job has `maxAttempts: 1`.
   *
   * @example
   * ```ts
   * for (let page = await job.load("page", 0); page < pages; page++) {
   *   await exportPage(page);
   *   await job.save("page", page + 1);
   * }
   * ```
   */
  save(name: string, value: unknown): Promise<void>;
  /** Returns the value that this job last saved under the name, or undefined if there is none. */
  load<Value = unknown>(name: string): Promise<Value | undefined>;
  /**
   * Returns the value that this job last saved under the name, or else `fallback`. `schema` validates a saved
   * value.
   */
  load<Value>(name: string, fallback: Value, schema?: StandardSchema<unknown, Value>): Promise<Value>;
  /**
   * Runs a step and remembers its result: it calls `f` and saves the result, and later runs of this job get the
   * saved result without calling `f`. If `f` throws, or the worker crashes before the save, `f` runs again. The
   * result is converted to JSON and back, and undefined becomes null. Each step needs its own name.
   *
   * If the timeout or a shutdown is near, the job yields: `once` lets other running steps save, and throws
   * JobSuspended instead of calling `f`. The job never yields between `f` and the return of `once`. After a
   * JobSuspended no further `f` is called, so put compensating work, such as a refund, inside a `once` too.
   *
   * If the result is too large or not JSON, this attempt gets it with a warning. Later attempts and `load` get a
   * placeholder, and using the placeholder fails the job for good.
   *
   * A `once` inside the `f` of another `once` never yields. If it is in the callback of an emitter or pool that was
   * started outside of that `f`, wrap the callback in `AsyncResource.bind`. Otherwise the two calls may wait for
   * each other for half of the timeout.
   *
   * @example
   * ```ts
   * const chargeId = await job.once("charge", () => chargeCard(job.id));
   * await job.once("receipt", () => sendReceipt(chargeId));
   * ```
   */
  once<Value>(name: string, f: () => Value | Promise<Value>, schema?: StandardSchema<unknown, Value>): Promise<Value>;
  /**
   * Waits for a signal: a named value that a client sends with `JobHandle.signal`. Returns the signal's value, or
   * null if `timeout` has passed first.
   *
   * The job occupies no worker while it waits. The call lets each unfinished `once` finish, and throws
   * JobSuspended. After the signal or the timeout, the handler starts again from its first line, and this call
   * returns immediately. So wrap earlier side effects in `once`. A job waits for one name at a time, and each name
   * gets only one answer.
   *
   * @example
   * ```ts
   * await job.once("ask", () => sendMail("boss@example.org"));
   * const approval = await job.waitFor<{ by: string }>("approved", "72h");
   * if (approval === null) throw new Discard("nobody has approved");
   * ```
   */
  waitFor<Value = unknown>(
    name: string,
    timeout: Duration,
    schema?: StandardSchema<unknown, Value>,
  ): Promise<Value | null>;
  /**
   * Appends text to this attempt's output, which clients can stream with `JobHandle.output`. It does not wait for
   * the text to be sent. The job keeps the first 64,000 and the last 192,000 bytes.
   */
  write(text: string): void;
}
