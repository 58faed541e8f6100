import { EnqueueManyError, QueueFull } from "./errors.js";

const mostErrors = 100;

/**
 * @internal Returns the message of a QueueFull in an error, its causes or its batch. A node retries a job late
 * if the reported error has that message. An error from the thread of a handler has it in `fullQueue`.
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
