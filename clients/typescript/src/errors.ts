// The errors that calls to Kelpie throw, with a class for each case that a caller may handle. The main difference
// is between Unavailable (nothing was changed), OutcomeUnknown (the call may have taken effect) and ApiError (a
// server has refused the call).

import { brand } from "./brand.js";
import type { JobHandle } from "./handle.js";

/** The base class of the errors that this package throws. An invalid argument throws a TypeError instead. */
export class KelpieError extends Error {
  override name = "KelpieError";
}

/** The body of an error response (RFC 9457). ApiError describes the fields. */
export interface Problem {
  status: number;
  type: string;
  detail: string;
  errors?: { location: string; message: string }[];
  state?: string;
  /** @internal The id of the job that was not found. */
  id?: string;
}

/** A server has rejected the call. Common cases have subclasses, such as Unauthorized and BadInput. */
export class ApiError extends KelpieError {
  override name = "ApiError";
  /** The HTTP status code. */
  readonly status: number;
  /** Identifies the problem for programs, such as "/problems/wrong-state". */
  readonly type: string;
  /** The server's explanation, for people. */
  readonly detail: string;
  /** The location and the error message of each invalid field of the request. */
  readonly errors: { location: string; message: string }[];
  /** The job's state, if the call conflicts with that state (status 409). */
  readonly state: string | undefined;
  /** @internal */
  readonly id: string | undefined;

  constructor(problem: Problem, message = problem.detail) {
    super(message);
    this.status = problem.status;
    this.type = problem.type;
    this.detail = problem.detail;
    this.errors = problem.errors ?? [];
    this.state = problem.state;
    this.id = problem.id;
  }
}

/** 401: the token is missing or unknown. */
export class Unauthorized extends ApiError {
  override name = "Unauthorized";
}

/** 403: the token lacks a role that the call needs, or has no access to the queue. */
export class Forbidden extends ApiError {
  override name = "Forbidden";
}

/**
 * 409: another job has this id. That job is unfinished, dead (failed for good) or still kept, or has completed in
 * the last 10 minutes. If that job was cancelled or removed, you get a plain ApiError with the status 409 instead,
 * because then no job does the work.
 *
 * To drop duplicates without an error, use `unique`. Its key is released when the job ends, so add `uniqueFor` if a
 * duplicate can arrive later.
 */
export class JobExists extends ApiError {
  override name = "JobExists";

  constructor(problem: Problem) {
    const advice = "use the option unique in place of id, with uniqueFor if they can come after the job has ended";
    super(problem, `${problem.detail} (to drop duplicates without an error, ${advice})`);
  }
}

/** 409: another flow has this id. */
export class FlowExists extends ApiError {
  override name = "FlowExists";
}

/** 413: the payload is too large. */
export class TooLarge extends ApiError {
  override name = "TooLarge";
}

/** 422: the request is invalid. See `detail` and `errors`. */
export class BadInput extends ApiError {
  override name = "BadInput";
}

const byType: Record<string, typeof ApiError> = {
  "/problems/job-exists": JobExists,
  "/problems/flow-exists": FlowExists,
};
const byStatus: Record<number, typeof ApiError> = { 401: Unauthorized, 403: Forbidden, 413: TooLarge, 422: BadInput };

/** @internal */
export function errorOf(problem: Problem, message?: string): ApiError {
  const Class = byType[problem.type] ?? byStatus[problem.status] ?? ApiError;
  return new Class(problem, message);
}

/** No server accepted the call, for example because Redis is down. Nothing was changed, so you can try again. */
export class Unavailable extends KelpieError {
  override name = "Unavailable";
}

/** The job was not stored, because its queue has reached its capacity. */
export class QueueFull extends Unavailable {
  override name = "QueueFull";
}

/**
 * The call may or may not have taken effect, for example because its response was lost. To repeat it without
 * creating a duplicate, pass `key` as the `idempotencyKey` of an enqueue, or as the `id` of `startFlow`.
 */
export class OutcomeUnknown extends KelpieError {
  override name = "OutcomeUnknown";

  constructor(
    message: string,
    /** The idempotency key of the enqueue, or the id of the flow. Other calls have none. */
    readonly key?: string,
  ) {
    super(message);
  }
}

/** `enqueueMany` has failed for at least one job. The other jobs are stored: see `outcomes`. */
export class EnqueueManyError extends KelpieError {
  override name = "EnqueueManyError";

  constructor(
    /** The handle or the error of each job, in the order of the call. */
    readonly outcomes: (JobHandle | Error)[],
    /**
     * The call's idempotency key. Either repeat the whole call with this `idempotencyKey`, or send only the failed
     * jobs without it.
     */
    readonly key: string,
  ) {
    const errors = outcomes.filter((outcome) => outcome instanceof Error);
    super(`${errors.length} of ${outcomes.length} jobs failed, the first with: ${errors[0]?.message}`);
  }
}

/** The awaited job has failed for good: it has used all its attempts, or its error allowed no retry. */
export class JobDead extends KelpieError {
  override name = "JobDead";

  constructor(
    id: string,
    /** Why the job failed, such as "error", "timeout" or "stalled" (the process that ran it died). */
    readonly reason: string | undefined,
    /** The error of the last attempt. It is undefined unless the token has the role `read`. */
    readonly lastError: string | undefined,
  ) {
    super(`job ${id} is dead: ${lastError ?? reason}`);
  }
}

/** The job was cancelled, or has expired. */
export class JobCancelled extends KelpieError {
  override name = "JobCancelled";
}

/** The job does not exist: it was removed, was deleted after its end, or never existed. */
export class JobGone extends KelpieError {
  override name = "JobGone";
}

/** The job stores no result to wait for. Enqueue it with `keepResult`, and return JSON of up to 64 KiB. */
export class ResultNotKept extends KelpieError {
  override name = "ResultNotKept";
}

/** The `timeout` of a wait has passed before the job or flow ended. The job or flow itself continues. */
export class TimeoutError extends KelpieError {
  override name = "TimeoutError";
}

brand({ KelpieError, ApiError, Unauthorized, Forbidden, JobExists, FlowExists, TooLarge, BadInput });
brand({ Unavailable, QueueFull, OutcomeUnknown, EnqueueManyError });
brand({ JobDead, JobCancelled, JobGone, ResultNotKept, TimeoutError });
