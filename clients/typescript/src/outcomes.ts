import { brand } from "./brand.js";
import { type Duration, millis } from "./duration.js";

/** Throw it in a handler if another attempt would not help. The job is dead at once. */
export class Discard extends Error {
  override name = "Discard";
}

/** Throw it in a handler to fail the attempt, with your own delay instead of the backoff. */
export class RetryIn extends Error {
  override name = "RetryIn";
  /** Milliseconds. */
  readonly delay: number;

  constructor(delay: Duration, message = "the handler asked for a retry", options?: ErrorOptions) {
    super(message, options);
    this.delay = millis("delay", delay);
  }
}

/** Throw it in a handler to run the job again later. It spends no attempt. */
export class Snooze extends Error {
  override name = "Snooze";
  /** Milliseconds. */
  readonly delay: number;

  constructor(delay: Duration) {
    super("the handler snoozed the job");
    this.delay = millis("delay", delay);
  }
}

brand({ Discard, RetryIn, Snooze });
