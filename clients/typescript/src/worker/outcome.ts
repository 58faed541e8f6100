// Builds the *outcome* of an attempt: the JSON fields that tell a node what became of the job, such as
// `"outcome":"completed"`.
//
// A handler can return or throw anything, but each outcome must be one that a node accepts. Outcomes are sent in
// batches of up to 100, and one wrong entry makes the node refuse the whole batch. So results are checked here, and
// errors are turned into text of a limited length.

import { durationText } from "../duration.js";
import { fullQueueOf } from "../full-queue.js";
import { byteLength, toJson } from "../json.js";
import { Discard, RetryIn, Snooze } from "../outcomes.js";
import { checkResult } from "../values.js";
import type { Attempt } from "./attempt.js";
import { framesOf, type JobStopped } from "./job.js";
import type { Outcome } from "./protocol.js";

const largestResult = 64 << 10;
const longestError = 4096; // the most that a node keeps
const mostCauses = 3;
/** Matches the worker's own frames in a stack. They would push the user's frames out of a shortened error. */
const ownFrames = /\n +at [^\n]*runKelpieHandler.*/s;

export const done: Outcome = '"outcome":"completed"';
/** The job returns to its queue, and spends no attempt. */
export const released: Outcome = '"outcome":"released"';
/** Like `released`, for a handler that had started when its worker shut down. */
export const releasedAtStop: Outcome = `${released},"interrupted":true`;
/** The job is snoozed for 2 s, because the nodes refuse to give it its saved values. */
export const postponed: Outcome = '"outcome":"snoozed","after":"2000ms"';

/**
 * Snoozes a job of a `handleMany` handler that got no *turn* (a permit to start a call, see turns.ts), because too
 * many small calls were running. The job's record then shows that reason.
 */
export const snoozedForTurn = (ms: number): Outcome => `"outcome":"snoozed","after":"${ms}ms","error":"turn"`;

/**
 * Returns the JSON of a result if the definition keeps results, the job is in a flow, or a caller awaits the job. If
 * only such a caller wants a result that cannot be sent, the job still completes, because its definition has never
 * promised a result.
 */
export function resultText(job: Attempt, result: unknown, keepsResult: boolean): string | undefined {
  if (keepsResult || job.isInFlow) return encodeResult(result);
  try {
    return job.leased.awaited ? encodeResult(result) : undefined;
  } catch (error) {
    job.log(`the result was not kept: ${(error as Error).message}`); // nodes pass this line on to the caller
    return undefined;
  }
}

/** Throws a Discard for a result that cannot be stored: another attempt would fail in the same way. */
function encodeResult(result: unknown): string | undefined {
  let text: string | undefined;
  try {
    if (result !== undefined) text = toJson(result, { bigint: false });
    checkResult(result);
  } catch (error) {
    throw new Discard(`the result is not JSON: ${headline(error)}`);
  }
  const bytes = text === undefined ? 0 : byteLength(text);
  if (bytes > largestResult) throw new Discard(`the result has ${bytes} bytes, over the limit of 64 KiB`);
  return text;
}

export function completed(text: string | undefined): Outcome {
  return text === undefined ? done : `${done},"result":${text}`;
}

/** The part of a job that its outcome depends on. The background thread builds outcomes too, and has no Attempt. */
export type Terms = Pick<Attempt, "maxAttempts">;

/** Returns the outcome for an error that a handler has thrown. With `isFinal` the job is dead at once. */
export function thrown(error: unknown, isFinal = error instanceof Discard): Outcome {
  if (error instanceof Snooze) return outcome({ outcome: "snoozed", after: durationText("delay", error.delay) });
  const after = error instanceof RetryIn ? durationText("delay", error.delay) : undefined;
  return outcome({ outcome: isFinal ? "dead" : "failed", error: describe(error), after });
}

export function isFailure(fields: Outcome): boolean {
  return fields.startsWith('"outcome":"failed"') || fields.startsWith('"outcome":"dead"');
}

/**
 * Returns the outcome for a handler that the worker has stopped. The job returns to its queue. But if it may run only
 * once, it fails, because it has started.
 */
export function interrupted(job: Terms, { reason, message }: Pick<JobStopped, "reason" | "message">): Outcome {
  if (job.maxAttempts === 1) return outcome({ outcome: "failed", error: message });
  return reason === "shutdown" ? releasedAtStop : released;
}

/**
 * Returns the outcome for a handler that an uncaught error may have left hanging. It counts as a crash, because a job
 * that was merely released could end one worker after another.
 */
export function crashed(cause: string): Outcome {
  return outcome({ outcome: "crashed", error: `its worker has ended after an ${cause}`.slice(0, longestError) });
}

export function withAdded({ added }: Attempt, fields: Outcome): Outcome {
  return added?.length ? `${fields},"add":[${added.join(",")}]` : fields;
}

/** Adds the pause that the handler has requested for its group with `job.holdGroup`. */
export function withHold({ hold }: Attempt, fields: Outcome): Outcome {
  return hold > 0 ? `${fields},"hold_group":"${hold}ms"` : fields;
}

function outcome(fields: object): Outcome {
  return JSON.stringify(fields).slice(1, -1);
}

/** Returns an error's type and message as one line. A handler can throw any value, even one without a text. */
export function headline(error: unknown): string {
  try {
    if (typeof error !== "object" || error === null) return String(error);
    const { name, message } = error as Partial<Error>;
    const type = name && name !== "Error" ? name : (error.constructor?.name ?? "Object");
    const text = message ? `${type}: ${message}` : String(type);
    const code = codeOf(message ? causeOf(error) : error);
    return code && !text.includes(code) ? `${text} (${code})` : text;
  } catch {
    return "an error that cannot be shown";
  }
}

/** Finds a code such as the ECONNREFUSED behind "fetch failed". Unlike a cause's message, a code quotes no data. */
function codeOf(error: unknown, depth = 0): string | undefined {
  if (!error || depth > mostCauses) return undefined;
  const { code } = error as { code?: unknown };
  return typeof code === "string" || typeof code === "number" ? String(code) : codeOf(causeOf(error), depth + 1);
}

/** Returns the cause of an error. For an AggregateError, that is the first error in its list. */
export function causeOf(error: object): unknown {
  const { cause, name, errors } = error as Partial<AggregateError>;
  return cause === undefined && name === "AggregateError" ? errors?.[0] : cause;
}

/**
 * Returns the error text to store with the job, with its stack and causes. Type and message come first, because nodes
 * group dead jobs by the start of their error. The message of a full queue is always kept: see full-queue.ts.
 */
export function describe(error: unknown): string {
  const parts: string[] = [];
  for (let next = error; parts.length <= mostCauses; next = causeOf(next)) {
    parts.push(headline(next) + framesOf(next).replace(ownFrames, ""));
    if (!(next instanceof Error) || causeOf(next) === undefined) break;
  }
  const text = parts.join("\ncaused by ");
  const full = fullQueueOf(error)?.slice(0, longestError / 4);
  if (!full) return text.slice(0, longestError);
  const cause = `\ncaused by QueueFull: ${full}`;
  const kept = Buffer.from(text).toString("utf8", 0, longestError / 2); // a node counts bytes
  return kept.includes(full) ? text.slice(0, longestError) : kept + cause;
}
