// Implements the option `retryOn`, with which a handler says which of its errors are worth a retry. Any other error
// makes the job dead at once. Because a wrong value would silently retry too much or too little, the option is
// checked when the handler is registered. An outage of Kelpie itself is always retried, since it says nothing about
// the job.

import { EnqueueManyError } from "../errors.js";
import { checkNames } from "../options.js";

type ErrorClass = abstract new (...args: never[]) => Error;

/** The options of `Worker.handle`. */
export interface HandleOptions {
  /**
   * Selects the errors that are retried: an array of error classes, or a synchronous function that returns true for
   * them. Any other error fails the job for good. It does not apply to RetryIn, Snooze, timeouts, crashes and
   * outages of the Kelpie servers. Default: all errors are retried.
   */
  retryOn?: readonly ErrorClass[] | ((error: unknown) => boolean) | undefined;
}

/** @internal Checks the option, and returns a function that says whether an error of the handler is retried. */
export function retryTest(kind: string, options: HandleOptions, inThread: boolean): (error: unknown) => boolean {
  checkNames(options, { retryOn: true });
  const { retryOn = () => true } = options;
  const isAsync = retryOn?.constructor?.name === "AsyncFunction"; // its promise would always count as yes
  if (typeof retryOn === "function" && !isErrorClass(retryOn) && !isAsync) return retryOn;
  if (!Array.isArray(retryOn) || !retryOn.every(isErrorClass)) {
    throw new TypeError(
      `retryOn of ${kind}: must be a list of error classes such as [TypeError], or a function that is not async`,
    );
  }
  if (inThread) {
    throw new TypeError(`retryOn of ${kind}: must be a function, since an error from a thread has lost its class`);
  }
  return (error) => retryOn.some((Class) => error instanceof Class);
}

/**
 * @internal Reports whether a handler has failed only because its own call to Kelpie met an outage or a full queue. It
 * compares names, because an error from a thread has lost its class.
 */
export function isOutage(error: unknown): boolean {
  if (error instanceof EnqueueManyError) return error.outcomes.filter((one) => one instanceof Error).every(isOutage);
  return error instanceof Error && ["Unavailable", "QueueFull", "OutcomeUnknown"].includes(error.name);
}

/** Avoids `instanceof Error`, because in Jest the tests and Node's own modules have different Error classes. */
function isErrorClass(value: unknown): boolean {
  return typeof value === "function" && "message" in (value.prototype ?? {});
}
