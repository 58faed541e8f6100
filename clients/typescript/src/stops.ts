// Keeps the order of strict groups when `enqueueMany` cannot store one of its jobs.
//
// The jobs of a group with `order: "strict"` must run in sequence, without gaps. Suppose jobs 1, 2 and 3 are in
// such a group, and job 2 is rejected. Job 3 must then fail too, or it would run without job 2. A node enforces
// that within one request. But `enqueueMany` splits a long list into several requests, and rejects some jobs
// before it sends them, so the client must enforce it too.

import type { JobRequest } from "./definition.js";
import { KelpieError, QueueFull } from "./errors.js";
import { queueOf } from "./options.js";

/**
 * Remembers the groups in which a job was not stored. A later job of such a group must not be sent if either that
 * job or the failed job is strict.
 */
export class Stops {
  /**
   * The first error of each group, by `keyOf`. The key with `strict` false records a failure of any job, and the
   * key with `strict` true a failure of a strict job.
   */
  readonly #first = new Map<string, Error>();

  /** Records that a job was not stored. A job without a group affects no other job. */
  fail(request: JobRequest, cause: Error): void {
    if (!request?.options?.group) return; // a caller without types may pass anything
    for (const key of [keyOf(request, false), keyOf(request, isStrict(request))]) {
      if (!this.#first.has(key)) this.#first.set(key, cause);
    }
  }

  /**
   * Returns the error for a job that must not be sent, or undefined. A strict job is stopped by any earlier failure
   * in its group, and another job only by the failure of a strict job. If the cause was a full queue, the error is
   * a QueueFull too, so that the caller can treat both jobs alike.
   */
  check(request: JobRequest): Error | undefined {
    const cause = this.#first.size > 0 && this.#first.get(keyOf(request, !isStrict(request)));
    if (!cause) return undefined;
    const text = `the order is strict, and an earlier job of group ${request.options?.group} was not stored`;
    return cause instanceof QueueFull ? new QueueFull(text) : new KelpieError(text);
  }
}

function isStrict({ options }: JobRequest): boolean {
  return (options?.order ?? "skip-dead") !== "skip-dead";
}

/** Returns the key of a job's group in `#first`. It includes the queue, because each queue has its own groups. */
function keyOf({ options = {} }: JobRequest, strict: boolean): string {
  return `${strict} ${queueOf(options)} ${options.group ?? ""}`;
}
