type HandlerTrace = { current: () => string | undefined };

const shared = globalThis as { [key: symbol]: HandlerTrace | undefined };
const key = Symbol.for("@kelpiehq/client handlerTrace");
shared[key] ??= { current: () => undefined };

/**
 * The trace of the job whose handler runs now. Workers set `current`: the main entry imports nothing of Node.
 * All copies of this package in a process share it.
 */
export const handlerTrace: HandlerTrace = shared[key];

/** Returns the header for a trace context. Nodes ignore an invalid one, but fetch could refuse it. */
export function traceHeader(traceparent: string | undefined): Record<string, string> {
  return traceparent && /^[!-~]+$/.test(traceparent) ? { traceparent } : {};
}
