// What a test gives a TestKelpie, and reads from it.

import type { JobState } from "../handle.js";
import type { Meta } from "../meta.js";

/** A job in a TestKelpie. */
export interface RecordedJob<Data = unknown, Result = unknown> {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  /** The payload, after its way through JSON. */
  readonly data: Data;
  /** The options by their names in the HTTP API, such as `{ delay: "60000ms", group: "t1" }`. */
  readonly fields: Record<string, unknown>;
  /** Its metadata, if any. */
  readonly meta?: Meta;
  state: JobState;
  /** How often a handler has started. */
  runs: number;
  result?: Result;
  /** The errors of its failed attempts, oldest first. */
  readonly errors: string[];
  progress?: { percent: number; text: string };
  readonly log: string[];
  /** For how many milliseconds its last attempt has held its group. No job waits for that. */
  hold: number;
  /** The jobs that its completing attempt has added to its flow. */
  added: { step: string; data: unknown }[];
  /** What its last attempt has written, if anything. */
  output?: string;
  /** The values that it has saved, if any. */
  saved?: Record<string, unknown>;
  /** The name of the signal that it waits for. */
  waitsFor?: string | undefined;
}

export interface DrainOptions {
  /** Each job moves at so many of its next saves, as if its worker stopped, and starts again. Default 0. */
  interruptions?: number | undefined;
  /** Each wait without a signal times out at once. By default its job stays delayed. */
  timeOutWaits?: boolean | undefined;
  /**
   * Tests whether handlers are idempotent. Each attempt that completes runs again with a higher fence, as after
   * a crash, and only the second outcome counts. The first save of each name is lost too, so the function of
   * `once` runs twice. A job with one attempt runs once.
   */
  twice?: boolean | undefined;
  /**
   * Finds handlers that look and then act. Two attempts of each job start together. The one with the lower fence
   * is stale: its outcome does not count, and its first save stops it. A job with one attempt runs alone.
   * A handler in a thread starts when its thread is ready, so pass its function to test a short gap.
   */
  overlap?: boolean | undefined;
}

/** What the job of a step gets from its flow. */
export interface TestStep {
  /** The results of each step. An Error among them stands for a failed job. */
  inputs?: Record<string, readonly unknown[]> | undefined;
  addsTo?: string | readonly string[] | undefined;
}
