// Turns the process signals SIGTERM and SIGINT into a shutdown. The signals of `job.waitFor` are in saved.ts.
//
// For example, the first Ctrl-C lets the running jobs finish, and a second Ctrl-C stops their handlers. Under npm
// or tsx one Ctrl-C arrives twice, from the terminal and from the parent process, and must count only once.

export const stopSignals = ["SIGTERM", "SIGINT"] as const;
/** A second SIGINT within this many milliseconds of the first is taken for a copy that npm or tsx has forwarded. */
const echoWindow = 100;

/** Returns a signal listener that calls `close(false)` at the first signal, and `close(true)` at each later one. */
export function tellSignals(close: (force: boolean) => void): (signal: string) => void {
  let first: { signal: string; at: number } | undefined;
  return (signal) => {
    const isEcho = signal === "SIGINT" && first?.signal === signal && performance.now() - first.at < echoWindow;
    if (isEcho) return;
    close(first !== undefined);
    first ??= { signal, at: performance.now() };
  };
}
