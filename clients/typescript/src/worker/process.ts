// What a worker does with its process, unless manageProcess is false.

import { ApiError } from "../errors.js";

const signals = ["SIGTERM", "SIGINT"] as const;
const echoWindow = 100; // npm and tsx pass Ctrl-C on to a process that has got it from the terminal
const lastWords = 2000; // for the code after run(), while abandoned handlers keep the process alive

/** Calls close at the first signal, and with force at the next one. The returned function stops that. */
export function listenForSignals(close: (force: boolean) => void): () => void {
  let first: { signal: string; at: number } | undefined;
  const listener = (signal: string): void => {
    if (signal === "SIGINT" && first?.signal === signal && performance.now() - first.at < echoWindow) return;
    close(first !== undefined);
    first ??= { signal, at: performance.now() };
  };
  for (const signal of signals) process.on(signal, listener);
  return () => {
    for (const signal of signals) process.off(signal, listener);
  };
}

/** The codes are those of the command kelpie: 77 for the token, 78 for a setting, 70 for the rest. */
export function exitFor(failure: Error): never {
  if (!(failure instanceof ApiError)) process.exit(70);
  process.exit(failure.status === 401 || failure.status === 403 ? 77 : 78);
}

/** Other workers may run the abandoned jobs by now, so their handlers must not go on here. */
export function exitSoon(): void {
  setTimeout(() => process.exit(), lastWords).unref();
}
