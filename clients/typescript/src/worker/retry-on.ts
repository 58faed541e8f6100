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

/** @internal Returns the test for an error of the handler. */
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

/** @internal A call of the handler has failed through no fault of the job. An error from a thread has only its name. */
export function isOutage(error: unknown): boolean {
  if (error instanceof EnqueueManyError) return error.outcomes.filter((one) => one instanceof Error).every(isOutage);
  return error instanceof Error && ["Unavailable", "QueueFull", "OutcomeUnknown"].includes(error.name);
}

/** It does not use instanceof Error, because Jest gives tests another Error than Node's own modules have. */
function isErrorClass(value: unknown): boolean {
  return typeof value === "function" && "message" in (value.prototype ?? {});
}
