// An ordinary error in a handler fails the attempt, and the job is retried after its backoff. With the errors here,
// a handler chooses another outcome: no retry at all, a retry after its own delay, or a later run that is no
// failure.

import { brand } from "./brand.js";
import { type Duration, millis } from "./duration.js";

/**
 * Throw it in a handler to fail the job for good, without further retries.
 *
 * @example
 * ```ts
 * worker.handle(welcome, ({ email }) => {
 *   if (!email.includes("@")) throw new Discard(`invalid address: ${email}`);
 * });
 * ```
 */
export class Discard extends Error {
  override name = "Discard";
}

/**
 * Throw it in a handler to fail the attempt, and retry after your own delay instead of the backoff, as in
 * `throw new RetryIn("30s")`. It uses an attempt, unlike Snooze.
 */
export class RetryIn extends Error {
  override name = "RetryIn";
  /** The delay before the retry, in milliseconds. */
  readonly delay: number;

  constructor(delay: Duration, message = "the handler asked for a retry", options?: ErrorOptions) {
    super(message, options);
    this.delay = millis("delay", delay);
  }
}

/**
 * Throw it in a handler to run the job again later, as in `throw new Snooze("5m")`. It is not a failure, and uses
 * no attempt.
 */
export class Snooze extends Error {
  override name = "Snooze";
  /** The delay before the job runs again, in milliseconds. */
  readonly delay: number;

  constructor(delay: Duration) {
    super("the handler snoozed the job");
    this.delay = millis("delay", delay);
  }
}

brand({ Discard, RetryIn, Snooze });
