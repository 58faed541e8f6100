// The programs that handlers start. A stop ends those that surely belong to its job. All end with
// the process, in whatever way that ends: a shell waits beside it.

import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import type { Socket } from "node:net";
import type { Attempt } from "./attempt.js";
import { currentJob } from "./current.js";
import { endProcesses, withDescendants } from "./process-tree.js";
import type { Logger } from "./settings.js";
import { watchEnd } from "./sigterm.js";
import { onSpawn, tryTracking } from "./spawns.js";
import { reaperSource } from "./thread-source.js";

// Each line has all programs. The input ends with this process.
const reaperScript = 'while read -r line; do pids=$line; done; [ -z "$pids" ] || exec "$0" -e "$1" $pids';
const returnWait = 500; // a stopped handler that returns in this time has not waited for a program

interface Program {
  name: string;
  /** Nothing if that is not known, or if jobs share the program. */
  owner: Attempt | undefined;
  /** It may be a helper for later jobs too. */
  mayBeShared(): boolean;
}

const programs = new Map<number, Program>();
const ofThreads = new Map<object, number[]>();
const ending = new Set<number>();
let runningHandlers = 0;
let reaper: Socket | undefined;
let watching = false;

/** @internal */
export function watchPrograms(): void {
  if (watching) return;
  watching = true;
  onSpawn(
    () => currentJob.getStore() !== undefined,
    (child, pid, options) => {
      const job = currentJob.getStore() as Attempt;
      programs.set(pid, programOf(job, child, options));
      tellReaper();
      watchEnd(job, child);
      child.once("exit", () => {
        programs.delete(pid);
        tellReaper();
      });
    },
  );
}

/**
 * The current job alone does not tell the owner: a limiter starts the program of one job in a callback of
 * another. So the calls and awaits must lead back to a handler, or no other handler may run.
 */
function programOf(job: Attempt, child: ChildProcess, { signal }: SpawnOptions): Program {
  const stack = wholeStack();
  const isAwaited = stack.includes("runKelpieHandler");
  const isOneOff = signal !== undefined || /execFile \(node:child_process/.test(stack);
  const program: Program = {
    name: child.spawnfile,
    owner: !job.hasReturned && (isAwaited || runningHandlers === 1) ? job : undefined,
    mayBeShared: () => !isAwaited || (!isOneOff && (child.connected || child.stdin?.writable === true)),
  };
  const disown = (): void => {
    program.owner = undefined;
  };
  const noteUser = (): void => {
    if (currentJob.getStore() !== job) disown();
  };
  beforeCall(child, "unref", disown);
  if (!isOneOff) {
    beforeCall(child, "send", noteUser);
    if (child.stdin) beforeCall(child.stdin, "write", noteUser);
  }
  return program;
}

function wholeStack(): string {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", Number.POSITIVE_INFINITY);
  try {
    return String(new Error().stack);
  } finally {
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  }
}

function beforeCall(target: object, name: string, listener: () => void): void {
  const method = Reflect.get(target, name);
  if (typeof method !== "function") return;
  Reflect.set(target, name, (...args: unknown[]) => {
    listener();
    return method.apply(target, args);
  });
}

/** @internal */
export function noteStart(): void {
  runningHandlers++;
}

/** @internal The programs that a handler leaves behind belong to no job. */
export function noteReturn(job: Attempt): void {
  job.hasReturned = true;
  runningHandlers--;
  if (programs.size === 0) return;
  for (const program of programs.values()) if (program.owner === job) program.owner = undefined;
}

/** @internal Ends the programs of a stopped job. One that may be shared ends only if the handler does not return. */
export function endPrograms(job: Attempt, logger: Logger): void {
  const owned = [...programs].filter(([, { owner }]) => owner === job);
  if (owned.length === 0) return;
  const endIf = (isDue: (program: Program) => boolean): void => {
    const due = owned.filter(([pid, program]) => programs.has(pid) && !ending.has(pid) && isDue(program));
    end(due.map(([pid]) => pid));
    for (const [pid, { name }] of due) {
      logger.info(`job ${job.id} (${job.kind}) must stop, so the worker ends its program ${name} (${pid})`);
    }
  };
  endIf((program) => !program.mayBeShared());
  setTimeout(() => endIf(({ owner }) => owner === job), returnWait).unref();
}

/** @internal Notes all programs that the thread of a handler has now. */
export function noteThreadPrograms(thread: object, pids: number[]): void {
  if (String(ofThreads.get(thread) ?? []) === String(pids)) return;
  if (pids.length > 0) ofThreads.set(thread, pids);
  else ofThreads.delete(thread);
  tellReaper();
}

/** @internal */
export function endThreadPrograms(thread: object): void {
  end(ofThreads.get(thread) ?? []);
}

function end(all: number[]): void {
  const roots = all.filter((pid) => !ending.has(pid));
  if (roots.length === 0) return;
  const pids = withDescendants(roots);
  for (const pid of pids) ending.add(pid);
  tellReaper();
  void endProcesses(pids).then(() => {
    for (const pid of pids) ending.delete(pid);
    tellReaper();
  });
}

function tellReaper(): void {
  tryTracking(() => {
    reaper ??= startReaper();
    reaper?.write(`${[...programs.keys(), ...[...ofThreads.values()].flat(), ...ending].join(" ")}\n`);
  });
}

/** A system without /bin/sh has no reaper. */
function startReaper(): Socket | undefined {
  const { NODE_OPTIONS, ...env } = process.env;
  const args = ["-c", reaperScript, process.execPath, reaperSource];
  const shell = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"], env });
  shell.on("error", () => {}).unref();
  const input = (shell.stdin as Socket | null)?.on("error", () => {});
  input?.unref?.(); // Bun has no such method
  return input;
}
