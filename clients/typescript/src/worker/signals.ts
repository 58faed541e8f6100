export const stopSignals = ["SIGTERM", "SIGINT"] as const;
const echoWindow = 100; // npm and tsx pass Ctrl-C on to a process that has got it from the terminal

/** Returns a listener that calls close at the first signal, and with force at the next one. */
export function tellSignals(close: (force: boolean) => void): (signal: string) => void {
  let first: { signal: string; at: number } | undefined;
  return (signal) => {
    if (signal === "SIGINT" && first?.signal === signal && performance.now() - first.at < echoWindow) return;
    close(first !== undefined);
    first ??= { signal, at: performance.now() };
  };
}
