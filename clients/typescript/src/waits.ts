/** @internal The job of a handler that waits. */
export interface Waiter {
  readonly waitSignal: AbortSignal;
  check(): void;
}

type HandlerWait = { begin: (queue: string | undefined) => Waiter | undefined };

const shared = globalThis as { [key: symbol]: HandlerWait | undefined };
const key = Symbol.for("@kelpiehq/client handlerWait");
shared[key] ??= { begin: () => undefined };

/**
 * @internal Learns of each wait for a flow, or for a job of a queue. Inside a handler it returns that handler's
 * job. Workers set `begin`, as they set the trace in trace.ts.
 */
export const handlerWait: HandlerWait = shared[key];
