// The messages between the main thread and a thread that runs a CPU-bound handler (see handler-threads.ts).
//
// The main thread sends a job, and perhaps a stop. The handler's thread has no connection to the nodes. So it
// passes on what the handler does with its job, such as a log line or a save, and finally sends the result or the
// error. An error loses its class when it is copied between threads. It is therefore packed into plain fields, from
// which the main thread rebuilds a Discard, a RetryIn or a Snooze.

import { fullQueueOf } from "../full-queue.js";
import { Discard, RetryIn, Snooze } from "../outcomes.js";
import type { Warning } from "./attempt.js";
import type { InputsPage, ReadInputs } from "./flow-io.js";
import type { StopReason } from "./job.js";
import type { Timing } from "./move.js";
import { causeOf, headline } from "./outcome.js";
import type { LeasedJob, Outcome, Report } from "./protocol.js";
import { JobSuspended, type SavedAnswer, type Write } from "./saved.js";

/** @internal */
export type ToHandler =
  | { type: "run"; job: LeasedJob; keepsResult: boolean }
  | { type: "stop"; reason: StopReason }
  /** The answer to the message "inputs", "saved" or "timing" that has the same number in `call`. */
  | { type: "answer"; call: number; value?: InputsPage | SavedAnswer | Timing; error?: SentError };

/** @internal */
export type FromHandler =
  /** The thread's path under /proc, where Linux lists the programs that the thread has started. */
  | { type: "task"; task: string }
  | { type: "program"; pid: number; running: boolean }
  /** A SIGTERM from outside has ended a program of the job. */
  | { type: "terminated" }
  /** Code of an earlier job has thrown, and nothing has caught that. */
  | { type: "lateError"; text: string }
  | { type: "report"; lease: string; report: Report }
  | { type: "output"; lease: string; text: string }
  | { type: "inputs"; call: number; request: Parameters<ReadInputs>[0] }
  | { type: "saved"; call: number; write: Write | undefined }
  | { type: "timing"; call: number }
  | { type: "warning"; warning: Warning }
  /**
   * The handler has ended. `result` is JSON. `isEnding` means that the error stands even if a middleware catches it.
   */
  | {
      type: "end";
      result?: string;
      error?: SentError;
      isEnding?: boolean;
      hold: number;
      added?: string[];
      place?: string;
    };

/** @internal An error as plain data. */
export interface SentError {
  outcome: "discard" | "retry" | "snooze" | undefined;
  delay: number;
  suspension: Outcome | undefined;
  name: string;
  message: string;
  /** Such as ECONNRESET, for retryOn. */
  code?: string | number;
  /** The message of a QueueFull among the error's causes: see full-queue.ts. */
  fullQueue?: string;
  stack: string | undefined;
  cause: SentError | undefined;
}

const mostCauses = 3;

/** @internal */
export function packError(thrown: unknown, depth = 0): SentError {
  const error = thrown instanceof Error ? thrown : Object.assign(new Error(headline(thrown)), { stack: undefined });
  const delayed = error instanceof Snooze ? "snooze" : error instanceof RetryIn ? "retry" : undefined;
  const { code } = error as { code?: unknown };
  const cause = causeOf(error);
  const fullQueue = fullQueueOf(error);
  return {
    ...(fullQueue && { fullQueue }),
    ...((typeof code === "string" || typeof code === "number") && { code }),
    outcome: error instanceof Discard ? "discard" : delayed,
    delay: delayed ? (error as Snooze).delay : 0,
    suspension: error instanceof JobSuspended ? error.outcome : undefined,
    name: error.name === "Error" ? error.constructor.name : String(error.name),
    message: String(error.message),
    stack: error.stack,
    cause: cause !== undefined && depth < mostCauses ? packError(cause, depth + 1) : undefined,
  };
}

/** @internal */
export function unpackError({ outcome, delay, suspension, cause, ...fields }: SentError): Error {
  if (suspension) return new JobSuspended(suspension);
  const make = { discard: () => new Discard(), retry: () => new RetryIn(delay), snooze: () => new Snooze(delay) };
  return Object.assign(outcome ? make[outcome]() : new Error(), fields, cause && { cause: unpackError(cause) });
}
