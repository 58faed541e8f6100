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

export type StopReason = keyof typeof stopTexts;

/** The reason of `job.signal`. Let it pass through your handler. */
export class JobStopped extends KelpieError {
  override name = "JobStopped";

  constructor(readonly reason: StopReason) {
    super(stopTexts[reason]);
  }
}

/** What `onError` gets when an attempt has used up its timeout. Its stack is the handler's, if that is known. */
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

/** One attempt of a job, as handlers and middleware see it. */
export interface Job<Data = unknown> {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  readonly data: Data;
  /** The metadata from the enqueue. A worker always sets it; a mock may leave it out. */
  readonly meta?: Meta;
  readonly group: string | undefined;
  readonly order: "strict" | "skip-dead" | undefined;
  /** The id of its flow. */
  readonly flow: string | undefined;
  /** The name of its step in the flow. */
  readonly step: string | undefined;
  /** From 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** Rises with each attempt. Use it to protect your side effects from an older attempt. */
  readonly fence: number;
  /** When the job was first due, such as the tick of its schedule. */
  readonly dueAt: Date;
  /** When this attempt times out. A new saved value after half of the timeout puts it off. */
  readonly deadline: Date;
  /** The job has seen two crashes of workers. */
  readonly suspect: boolean;
  /** The parent for your spans. */
  readonly traceparent: string | undefined;
  /** Aborts with a JobStopped when the handler must stop. */
  readonly signal: AbortSignal;
  /** Reports a percentage, from 0 to 100. It throws if the handler must stop. */
  progress(percent: number, text?: string): void;
  /** Adds a line to the log of the job, which keeps the last 20. */
  log(line: string): void;
  /**
   * Lets no job of this group start for so long after this attempt, at most for 24 hours. The handler still
   * decides about its own job. The longest of several holds counts. Without a group it does nothing.
   */
  holdGroup(duration: Duration): void;
  /**
   * Yields the jobs of all steps in `inputs` or of one, in order. They are read in pages. If a page cannot be
   * read, it throws a Snooze: let it pass.
   */
  inputs<Result = unknown>(step?: string): AsyncGenerator<FlowJob<Result>, void>;
  /** Like `inputs`, but yields the results of the completed jobs. */
  results<Result = unknown>(step: string): AsyncGenerator<Result, void>;
  /** Like `results`, for a step with one job. It throws a Discard if that has not completed. */
  result<Result = unknown>(step: string): Promise<Result>;
  /** Adds a job to a step in `addsTo`. It counts only if this attempt completes. A bad job throws a Discard. */
  add<Input = unknown>(step: string, data?: Input): void;
  /** Waits. It throws as soon as the handler must stop. */
  sleep(duration: Duration): Promise<void>;
  /** Throws if the handler must stop. */
  check(): void;
}

/**
 * A Job that can save values and wait for signals. A call may throw
 * JobSuspended or Discard: let that pass. A schema checks a stored value, and fails the attempt if it does not fit.
 */
export interface ResumableJob<Data = unknown> extends Job<Data> {
  readonly meta: Meta;
  /**
   * Stores a JSON value for later attempts. Then the job moves if its worker stops or half of its timeout is over,
   * unless a `once` is open.
   */
  save(name: string, value: unknown): Promise<void>;
  /** Returns the last saved value, or else the fallback. */
  load<Value = unknown>(name: string): Promise<Value | undefined>;
  load<Value>(name: string, fallback: Value, schema?: StandardSchema<unknown, Value>): Promise<Value>;
  /**
   * Returns the saved value, or else calls the function and saves its result. The result comes back from JSON,
   * and undefined as null. After a crash before the save the function runs again.
   *
   * If time is short, the job moves before the function, as soon as the running ones have saved. It never moves
   * after the function. After a move or wait no function is called, so put an undo inside a `once`.
   *
   * A result that cannot be stored is returned with a warning. Later attempts and `load` get a placeholder, and
   * any use of that makes the job dead.
   *
   * A `once` inside the function of another never moves the job. If it is in the callback of an emitter or pool
   * that the handler has started outside that function, wrap the callback in `AsyncResource.bind`. Otherwise it
   * may wait for half of the timeout.
   */
  once<Value>(name: string, f: () => Value | Promise<Value>, schema?: StandardSchema<unknown, Value>): Promise<Value>;
  /**
   * Returns the value of the signal, or null if the timeout has passed. While there is neither, the attempt
   * ends and the job waits without a worker. Its handler then starts again at the first line.
   * Each open `once` finishes first. A job waits for one name at a time, and a name has only one answer.
   */
  waitFor<Value = unknown>(
    name: string,
    timeout: Duration,
    schema?: StandardSchema<unknown, Value>,
  ): Promise<Value | null>;
}

/** The Job that a worker gives a handler. It can also write output. */
export interface WritingJob<Data = unknown> extends ResumableJob<Data> {
  /**
   * Adds text to the output of this attempt, without waiting. Callers can follow it. The job keeps the first
   * 64,000 and the last 192,000 bytes.
   */
  write(text: string): void;
}
