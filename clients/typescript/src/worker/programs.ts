// The programs that handlers start. A stop ends those of its job. If the process ends first, in
// whatever way, a shell that waits beside it does so.

import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { currentJob } from "./current.js";
import type { Attempt } from "./job.js";
import { endProcesses, withDescendants } from "./process-tree.js";
import { onSpawn } from "./spawns.js";
import { reaperSource } from "./thread-source.js";

// Each line has all programs. The input ends with this process.
const reaperScript = 'while read -r line; do pids=$line; done; [ -z "$pids" ] || exec "$0" -e "$1" $pids';

const owners = new Map<number, Attempt>();
const ending = new Set<number>();
let reaper: Socket | undefined;
let watching = false;

/** @internal */
export function watchPrograms(): void {
  if (watching) return;
  watching = true;
  onSpawn((child, pid) => {
    const job = currentJob.getStore();
    if (!job || job.hasReturned) return;
    noteProgram(pid, job);
    child.once("exit", () => noteProgram(pid, undefined));
  });
}

/** @internal Notes the job of a program, or that the program has ended. */
export function noteProgram(pid: number, job: Attempt | undefined): void {
  if (job) owners.set(pid, job);
  else owners.delete(pid);
  tellReaper();
}

/** @internal Leaves the programs of a handler that has returned to themselves. */
export function forgetPrograms(job: Attempt): void {
  job.hasReturned = true;
  if (owners.size > 0) for (const pid of programsOf(job)) noteProgram(pid, undefined);
}

/** @internal */
export function endPrograms(job: Attempt, more: number[] = []): void {
  const roots = [...programsOf(job), ...more].filter((pid) => !ending.has(pid));
  if (roots.length === 0) return;
  const pids = withDescendants(roots);
  for (const pid of pids) ending.add(pid);
  tellReaper();
  void endProcesses(pids).then(() => {
    for (const pid of pids) ending.delete(pid);
    tellReaper();
  });
}

function programsOf(job: Attempt): number[] {
  return [...owners].filter(([, owner]) => owner === job).map(([pid]) => pid);
}

function tellReaper(): void {
  reaper ??= startReaper();
  reaper?.write(`${[...owners.keys(), ...ending].join(" ")}\n`);
}

/** A system without /bin/sh has no reaper. */
function startReaper(): Socket | undefined {
  const { NODE_OPTIONS, ...env } = process.env;
  const args = ["-c", reaperScript, process.execPath, reaperSource];
  const shell = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"], env });
  shell.on("error", () => {}).unref();
  return (shell.stdin as Socket | null)?.on("error", () => {}).unref();
}
