// Decides whether a client sends its requests with `fetch` or with this package's own socket transport.
//
// In Node.js a call of fetch costs ten times as much CPU as a call over the socket transport. But mocks, tracers
// and proxies hook into fetch, and would miss requests that bypass it. So the client checks before each call
// whether the application has such a hook, and uses fetch if it has. Other runtimes use fetch too. The options
// `ca`, `cert` and `proxy` override both rules, because they need the socket transport. The option `fetch`
// overrides everything.

import { socketTransport } from "./socket-transport.js";
import { fetchTransport, type Route, type Transport } from "./transport.js";

export interface Choice {
  transport: Transport;
  /** Whether the next call goes by the socket transport. A hook can come and go at any time. */
  usesSockets(): boolean;
}

/** The global symbols under which different versions of undici, Node's fetch library, keep their dispatcher. */
const dispatchers = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const verdicts = new WeakMap<object, boolean>();

export function chooseTransport(route: Route, custom: typeof fetch | undefined): Choice {
  const byFetch = fetchTransport(custom);
  const needsSockets = Boolean(route.ca || route.cert || route.proxy);
  if (custom || !(needsSockets || isNode())) return { transport: byFetch, usesSockets: () => false };
  const bySocket = socketTransport(route);
  if (needsSockets) return { transport: bySocket, usesSockets: () => true };
  const traced = process.getBuiltinModule("node:diagnostics_channel").channel("undici:request:create");
  const usesSockets = (): boolean => !traced.hasSubscribers && isFetchUntouched();
  return { transport: (request) => (usesSockets() ? bySocket : byFetch)(request), usesSockets };
}

/** Checks for Node.js itself, because other runtimes imitate `process` but not all of node:net. */
function isNode(): boolean {
  const agent = globalThis.navigator?.userAgent ?? "";
  return agent.startsWith("Node.js") && typeof globalThis.process?.getBuiltinModule === "function";
}

/**
 * Reports whether fetch and its dispatcher are Node's own. Anything unknown counts as a hook, which only costs speed.
 */
function isFetchUntouched(): boolean {
  const globals = globalThis as { [key: symbol]: object | undefined };
  return passes(globalThis.fetch, isNodesFetch) && dispatchers.every((key) => passes(globals[key], isDefaultAgent));
}

/** Calls `isOriginal` once for each object, and remembers the answer. */
function passes(hook: object | undefined, isOriginal: (hook: object) => boolean): boolean {
  if (!hook) return true;
  if (!verdicts.has(hook)) verdicts.set(hook, isOriginal(hook));
  return verdicts.get(hook) === true;
}

/** Checks the function's source, because the application may have replaced fetch before this package was loaded. */
function isNodesFetch(fetch: object): boolean {
  return String(fetch).includes("internal/deps/undici");
}

/** Node sets an Agent without options as soon as anything uses fetch or its classes. */
function isDefaultAgent(agent: object): boolean {
  // The first global symbol holds an adapter for the agent under the second symbol, which is checked too.
  if (agent.constructor?.name === "Dispatcher1Wrapper") return true;
  const fields = Object.getOwnPropertySymbols(agent);
  const field = (name: string) => Reflect.get(agent, fields.find((key) => key.description === name) ?? "");
  return (
    agent.constructor?.name === "Agent" &&
    Reflect.get(agent, "dispatch") === Object.getPrototypeOf(agent).dispatch &&
    field("factory")?.name === "defaultFactory" &&
    Object.values(field("options") ?? {}).every((value) => value === undefined || value === Number.POSITIVE_INFINITY)
  );
}
