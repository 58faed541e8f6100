import type { JobRequest } from "./definition.js";
import { KelpieError, QueueFull } from "./errors.js";
import { queueOf } from "./options.js";

/**
 * After a job of a group was not stored, its later jobs fail too, if either is strict. A node sees to
 * that within one request. This class does it from one request to the next.
 */
export class Stops {
  readonly #first = new Map<string, Error>();

  /** Notes that a job was not stored. */
  fail(request: JobRequest, cause: Error): void {
    if (!request?.options?.group) return; // a caller without types may pass anything
    for (const key of [keyOf(request, false), keyOf(request, isStrict(request))]) {
      if (!this.#first.has(key)) this.#first.set(key, cause);
    }
  }

  /** Returns the error of a job that must not be sent. */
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

function keyOf({ options = {} }: JobRequest, strict: boolean): string {
  return `${strict} ${queueOf(options)} ${options.group ?? ""}`;
}
