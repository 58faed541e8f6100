// Some supervisors send SIGTERM to all processes of a worker, and so end the programs of its jobs. Such a
// job returns as in any planned stop. The signal may reach its program before the worker, so its failure
// waits a moment for the stop.

import type { ChildProcess } from "node:child_process";
import { sleep } from "../duration.js";
import { Snooze } from "../outcomes.js";
import type { Attempt } from "./attempt.js";
import { causeOf } from "./outcome.js";

const stopWait = 1000;
const lookEvery = 20;
const shellCode = 143; // of a shell whose program has died of SIGTERM
const mostCauses = 3;
const withTerminatedProgram = new WeakSet<Attempt>();

/** @internal Says whether a SIGTERM from outside has ended the program. */
export function isTerminated({ killed, signalCode, exitCode }: ChildProcess): boolean {
  return !killed && (signalCode === "SIGTERM" || exitCode === shellCode);
}

/** @internal The same for the error of a call such as execSync, whose program the worker does not see. */
export function namesSigterm(error: unknown, depth = 0): boolean {
  if (typeof error !== "object" || error === null || depth > mostCauses) return false;
  try {
    const { killed, signal, status, code } = error as Record<string, unknown>;
    if (killed || code === "ETIMEDOUT" || code === "ENOBUFS") return false; // Node.js has sent the signal
    if (signal === "SIGTERM" || (signal === null && (status ?? code) === shellCode)) return true;
    return namesSigterm(causeOf(error), depth + 1);
  } catch {
    return false; // a handler can throw any value
  }
}

/** @internal */
export function noteTerminated(job: Attempt): void {
  withTerminatedProgram.add(job);
}

/** @internal Says whether a stop would explain the error of a handler. A job with one attempt must not start again. */
export function mayBeFromStop(job: Attempt, error: unknown): boolean {
  if (job.maxAttempts === 1 || job.ending || error instanceof Snooze) return false;
  return withTerminatedProgram.has(job) || namesSigterm(error);
}

/** @internal Says whether the worker stops, or begins to in a moment. */
export async function stopsSoon(job: Attempt): Promise<boolean> {
  const deadline = performance.now() + stopWait;
  while (!(await job.timing()).isLeaving) {
    if (job.stopped || performance.now() > deadline) return false;
    await sleep(lookEvery);
  }
  return true;
}
