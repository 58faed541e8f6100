// What a worker does with its process, unless manageProcess is false.

import { ApiError } from "../errors.js";
import { stopSignals, tellSignals } from "./signals.js";

const lastWords = 2000; // for the code after run(), while abandoned handlers keep the process alive

/** A worker that runs. */
export interface Managed {
  close(force: boolean): void;
  drained: Promise<void>;
}

const workers = new Set<Managed>();
let listener: (signal: string) => void;
let signalled = false;
let abandoned = false;

/** Closes the worker at the first signal, and with force at the next one. All workers share one listener. */
export async function manage(worker: Managed): Promise<void> {
  if (workers.size === 0) {
    signalled = false;
    listener = tellSignals((force) => {
      signalled = true;
      for (const each of workers) each.close(force);
    });
    for (const signal of stopSignals) process.on(signal, listener);
  }
  workers.add(worker);
  await worker.drained;
  workers.delete(worker);
  if (workers.size === 0) for (const signal of stopSignals) process.off(signal, listener);
}

/**
 * Lets the other workers drain, and ends the process. The codes are those of the command kelpie: 77 for
 * the token, 78 for a setting, 70 for the rest.
 */
export async function exitFor(failure: Error): Promise<never> {
  const code = !(failure instanceof ApiError) ? 70 : failure.status === 401 || failure.status === 403 ? 77 : 78;
  process.exitCode = code;
  for (const other of workers) other.close(false);
  await Promise.all([...workers].map(({ drained }) => drained));
  process.exit(code);
}

/** Other workers may run abandoned jobs by now, so after a signal their handlers must not go on here. */
export function exitIfAbandoned(hasAbandoned: boolean): void {
  abandoned ||= hasAbandoned && signalled;
  if (abandoned && workers.size === 0) setTimeout(() => process.exit(), lastWords).unref();
}
