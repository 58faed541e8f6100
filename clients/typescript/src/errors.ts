import { brand } from "./brand.js";
import type { JobHandle } from "./handle.js";

/** The base of the errors of this package. A wrong argument throws a TypeError instead. */
export class KelpieError extends Error {
  override name = "KelpieError";
}

/** The body of a refusal (RFC 9457). */
export interface Problem {
  status: number;
  type: string;
  detail: string;
  errors?: { location: string; message: string }[];
  state?: string;
  /** @internal Of the job that was not found. */
  id?: string;
}

/** A node has refused the call. */
export class ApiError extends KelpieError {
  override name = "ApiError";
  readonly status: number;
  /** Such as "/problems/wrong-state". */
  readonly type: string;
  readonly detail: string;
  /** The wrong fields. */
  readonly errors: { location: string; message: string }[];
  /** The state of the job, after a conflict. */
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

/** 403: the token lacks a role or a queue. */
export class Forbidden extends ApiError {
  override name = "Forbidden";
}

/**
 * 409: another job has this id. That job is open, dead or kept, or has completed in the last 10 minutes. If it was
 * cancelled or removed, the error is a plain ApiError with the status 409: no job does the work.
 *
 * To drop duplicates without an error, use `unique`. Its key is free when the job ends, so add `uniqueFor` if a
 * duplicate can come later.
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

/** 422: the request is wrong. */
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

/** No node has taken the call. Nothing was changed. */
export class Unavailable extends KelpieError {
  override name = "Unavailable";
}

/** The queue is at its capacity. The job was not stored. */
export class QueueFull extends Unavailable {
  override name = "QueueFull";
}

/** The call may have taken effect. Repeat an enqueue with `key` as its `idempotencyKey`, or a start as its `id`. */
export class OutcomeUnknown extends KelpieError {
  override name = "OutcomeUnknown";

  constructor(
    message: string,
    readonly key?: string,
  ) {
    super(message);
  }
}

/** Some of many jobs were not stored. */
export class EnqueueManyError extends KelpieError {
  override name = "EnqueueManyError";

  constructor(
    /** The handle or the error of each job, in the order of the call. */
    readonly outcomes: (JobHandle | Error)[],
    /** Send all jobs again with this `idempotencyKey`, or only the failed ones without it. */
    readonly key: string,
  ) {
    const errors = outcomes.filter((outcome) => outcome instanceof Error);
    super(`${errors.length} of ${outcomes.length} jobs failed, the first with: ${errors[0]?.message}`);
  }
}

/** The job has failed for good. */
export class JobDead extends KelpieError {
  override name = "JobDead";

  constructor(
    id: string,
    /** Such as "error", "timeout" or "stalled". */
    readonly reason: string | undefined,
    /** The error of its last attempt. It needs a token with the role read. */
    readonly lastError: string | undefined,
  ) {
    super(`job ${id} is dead: ${lastError ?? reason}`);
  }
}

/** The job was cancelled, or has expired. */
export class JobCancelled extends KelpieError {
  override name = "JobCancelled";
}

/** The job is unknown: it was removed, is no longer kept, or never existed. */
export class JobGone extends KelpieError {
  override name = "JobGone";
}

/** The job keeps no result to wait for. */
export class ResultNotKept extends KelpieError {
  override name = "ResultNotKept";
}

/** The job or flow has not ended in time. It goes on. */
export class TimeoutError extends KelpieError {
  override name = "TimeoutError";
}

brand({ KelpieError, ApiError, Unauthorized, Forbidden, JobExists, FlowExists, TooLarge, BadInput });
brand({ Unavailable, QueueFull, OutcomeUnknown, EnqueueManyError });
brand({ JobDead, JobCancelled, JobGone, ResultNotKept, TimeoutError });
