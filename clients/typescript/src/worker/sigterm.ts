// Keeps a job from failing because a shutdown has killed a program that its handler started.
//
// Some supervisors, such as systemd, send SIGTERM to all processes of a worker. If a handler is running ffmpeg,
// ffmpeg dies and the handler throws. But the job is not at fault, so it should return to its queue without
// spending an attempt, as in any planned stop.
//
// The signal may reach the program before it reaches the worker. So after such an error, the attempt waits up to 1
// s to see whether the worker stops too.

import type { ChildProcess } from "node:child_process";
import { sleep } from "../duration.js";
import { Snooze } from "../outcomes.js";
import type { Attempt } from "./attempt.js";
import { causeOf } from "./outcome.js";

const stopWait = 1000;
const exitWait = 200; // the output of a program ends a moment before the program
const lookEvery = 20;
const shellCode = 143; // the exit code of a shell whose program has died of SIGTERM
const mostCauses = 3;
const withTerminatedProgram = new WeakSet<Attempt>();
const runningPrograms = new WeakMap<Attempt, number>();

/** @internal Says whether a SIGTERM from outside has ended the program. */
export function isTerminated({ killed, signalCode, exitCode }: ChildProcess): boolean {
  return !killed && (signalCode === "SIGTERM" || exitCode === shellCode);
}

/** @internal Says whether an error reports a program that SIGTERM has ended. For execSync that is the only sign. */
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

/** @internal Notes how a program of the job ends. */
export function watchEnd(job: Attempt, child: ChildProcess): void {
  const count = (change: number) => runningPrograms.set(job, (runningPrograms.get(job) ?? 0) + change);
  count(1);
  child.once("exit", () => {
    count(-1);
    if (isTerminated(child)) noteTerminated(job);
  });
}

/** @internal */
export function noteTerminated(job: Attempt): void {
  withTerminatedProgram.add(job);
}

/** @internal Gives the programs of a handler that has failed a moment to end. */
export async function awaitExits(areRunning: () => unknown): Promise<void> {
  const deadline = performance.now() + exitWait;
  while (areRunning() && performance.now() < deadline) await sleep(lookEvery);
}

/** @internal A quick check before `isFromStop`. It is false for a job with one attempt, which must not start again. */
export function mayBeFromStop(job: Attempt, error: unknown): boolean {
  if (job.maxAttempts === 1 || job.ending || error instanceof Snooze) return false;
  return hasSigterm(job, error) || Boolean(runningPrograms.get(job));
}

function hasSigterm(job: Attempt, error: unknown): boolean {
  return withTerminatedProgram.has(job) || namesSigterm(error);
}

/** @internal Says whether SIGTERM has ended a program of the job, and the worker is stopping or stops within 1 s. */
export async function isFromStop(job: Attempt, error: unknown): Promise<boolean> {
  await awaitExits(() => !hasSigterm(job, error) && runningPrograms.get(job));
  if (!hasSigterm(job, error)) return false;
  const deadline = performance.now() + stopWait;
  while (!(await job.timing()).isLeaving) {
    if (job.stopped || performance.now() > deadline) return false;
    await sleep(lookEvery);
  }
  return true;
}
