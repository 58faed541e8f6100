// The public types of a TestKelpie, the in-memory stand-in for a Kelpie server. A test makes its assertions on a
// RecordedJob. With DrainOptions it provokes what is rare in production, such as an attempt that runs twice.

import type { JobState } from "../handle.js";
import type { Meta } from "../meta.js";

/** A job that a TestKelpie has recorded. `drain` updates its fields as the job runs. */
export interface RecordedJob<Data = unknown, Result = unknown> {
  /** The job's id. */
  readonly id: string;
  /** The name of the job's queue. */
  readonly queue: string;
  /** The name of the job type. */
  readonly kind: string;
  /** The payload, after conversion to JSON and back. */
  readonly data: Data;
  /** The job's options, with their names in the HTTP API, such as `{ delay: "60000ms", group: "t1" }`. */
  readonly fields: Record<string, unknown>;
  /** The job's metadata, if any. */
  readonly meta?: Meta;
  /** The job's current state. */
  state: JobState;
  /** How many times the handler has started. */
  runs: number;
  /** The handler's result, if the job has completed and keeps its result. */
  result?: Result;
  /** The error of each failed attempt, oldest first. */
  readonly errors: string[];
  /** The last report from `job.progress`. */
  progress?: { percent: number; text: string };
  /** The lines from `job.log`. */
  readonly log: string[];
  /**
   * The milliseconds that the last attempt passed to `job.holdGroup`, or 0. A TestKelpie does not enforce the
   * pause.
   */
  hold: number;
  /** The jobs that the handler has added with `job.add`, in the attempt that completed. */
  added: { step: string; data: unknown }[];
  /** The text from `job.write`, if any. A retry begins it anew, but a wait or a yield does not. */
  output?: string;
  /** The values from `job.save` and `job.once` by name, if any. */
  saved?: Record<string, unknown>;
  /** The name of the signal that the job is waiting for in `job.waitFor`. */
  waitsFor?: string | undefined;
}

/** The options of `TestKelpie.drain`, which simulate shutdowns, crashes and timeouts of waits. */
export interface DrainOptions {
  /**
   * Interrupts each job at this many of its next saves, as if its worker were shutting down, and starts the handler
   * again. Use it to test that a handler resumes from its checkpoints. Default 0.
   */
  interruptions?: number | undefined;
  /** Makes each `job.waitFor` without a signal time out immediately. By default the job stays delayed. */
  timeOutWaits?: boolean | undefined;
  /**
   * Tests whether handlers are idempotent. Each attempt that completes runs again with a higher fence, as after
   * a crash, and only the second outcome counts. The first save of each name is lost too, so the function of
   * `once` runs twice. A job with one attempt runs once.
   */
  twice?: boolean | undefined;
  /**
   * Finds check-then-act races in handlers, by starting two attempts of each job concurrently. The attempt with the
   * lower `job.fence` is stale: its outcome is ignored, and its first save stops it. A job with one attempt runs
   * alone. A handler in a thread starts only when its thread is ready, so to test a narrow race, pass the handler's
   * function instead of its URL.
   */
  overlap?: boolean | undefined;
}

/** The fake flow around a job, for `TestKelpie.enqueueStep`. */
export interface TestStep {
  /** The results of the earlier steps, by step name. An Error in a list stands for a failed job. */
  inputs?: Record<string, readonly unknown[]> | undefined;
  /** The steps to which the handler may add jobs with `job.add`. */
  addsTo?: string | readonly string[] | undefined;
}
