// A handler can itself wait for another job or a flow. If the worker stops that handler, the wait must end too. And
// the worker should warn if the awaited job needs the very slots that such handlers occupy. But the code that waits
// is in the package's main entry, which must not import the worker. So the worker leaves a function in a global
// variable, in the same way as in trace.ts.

/** @internal The job of a handler that waits. `waitSignal` aborts when the wait must end. */
export interface Waiter {
  readonly waitSignal: AbortSignal;
  check(): void;
}

type HandlerWait = { begin: (queue: string | undefined) => Waiter | undefined };

const shared = globalThis as { [key: symbol]: HandlerWait | undefined };
const key = Symbol.for("@kelpiehq/client handlerWait");
shared[key] ??= { begin: () => undefined };

/**
 * @internal The client calls `begin` before each wait, with the queue of the awaited job, or with undefined for a flow.
 * Inside a handler, it returns that handler's job. A worker sets `begin`.
 */
export const handlerWait: HandlerWait = shared[key];
