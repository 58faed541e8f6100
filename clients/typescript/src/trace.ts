// When a handler enqueues a job, the new job should join the trace of the running job. But the client cannot ask
// the worker which job is running, because the package's main entry must not import Node's modules. So the worker
// leaves a function in a global variable, and the client calls that function when an enqueue has no trace context
// of its own.

type HandlerTrace = { current: () => string | undefined };

const shared = globalThis as { [key: symbol]: HandlerTrace | undefined };
const key = Symbol.for("@kelpiehq/client handlerTrace");
shared[key] ??= { current: () => undefined };

/**
 * `current` returns the trace context of the job whose handler is running, if any. A worker sets it. All copies of this
 * package in a process share this object.
 */
export const handlerTrace: HandlerTrace = shared[key];

/** Returns the header for a trace context. Text that fetch could refuse is left out: nodes would ignore it anyway. */
export function traceHeader(traceparent: string | undefined): Record<string, string> {
  return traceparent && /^[!-~]+$/.test(traceparent) ? { traceparent } : {};
}
