// A handler can fail because it enqueues a job into a queue that is full. Retrying it soon would only fail again.
// So a node retries such a job late, if it finds its own "queue is full" message in the reported error. The handler
// may have wrapped that error in others, so the worker must dig the message out before it shortens the error.

import { EnqueueManyError, QueueFull } from "./errors.js";

const mostErrors = 100;

/**
 * @internal Returns the message of a QueueFull in an error, in its causes, or in the errors that it groups. An error
 * that has come from a handler's thread has lost its class, and carries the message in `fullQueue`.
 */
export function fullQueueOf(thrown: unknown): string | undefined {
  const open = [thrown];
  for (let i = 0; i < Math.min(open.length, mostErrors); i++) {
    const error = open[i];
    if (!(error instanceof Error)) continue;
    if ("fullQueue" in error && typeof error.fullQueue === "string") return error.fullQueue;
    if (error instanceof EnqueueManyError) open.push(error.outcomes.find((one) => one instanceof QueueFull));
    if (error instanceof AggregateError) open.push(...[error.errors].flat().slice(0, mostErrors));
    if (error.cause) open.push(error.cause);
    if (error instanceof QueueFull) return error.message;
  }
  return undefined;
}
