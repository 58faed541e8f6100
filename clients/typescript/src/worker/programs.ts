// Tracks the programs (child processes) that handlers start, so that they end with a stopped job or with the
// worker. A program that is spawned with `detached: true` is not tracked.
//
// When a job times out or is cancelled, a program such as ffmpeg would otherwise keep running beside the job's next
// attempt. But a handler may also start a helper that later jobs use too, such as a browser. So a stop ends only
// the programs that certainly belong to its job.
//
// All tracked programs must end when the worker's process ends, even after a SIGKILL. For that, a small shell
// called the *reaper* runs beside the worker. It is told the current pids, and ends those programs when its input
// closes.

import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import type { Socket } from "node:net";
import type { Attempt } from "./attempt.js";
import { currentJob } from "./current.js";
import { endProcesses, withDescendants } from "./process-tree.js";
import type { Logger } from "./settings.js";
import { watchEnd } from "./sigterm.js";
import { onSpawn, tryTracking } from "./spawns.js";
import { reaperSource } from "./thread-source.js";

// The reaper remembers the last line of its input, which lists all pids. The input ends when this process ends.
const reaperScript = 'while read -r line; do pids=$line; done; [ -z "$pids" ] || exec "$0" -e "$1" $pids';
const returnWait = 500; // a stopped handler that returns in this time has not waited for a program

interface Program {
  name: string;
  /** The program's job. It is undefined if the job is not known, or if several jobs use the program. */
  owner: Attempt | undefined;
  /** Whether the program may be a helper for later jobs too, for example because its stdin is still open. */
  mayBeShared(): boolean;
}

const programs = new Map<number, Program>();
const ofThreads = new Map<object, number[]>();
const ending = new Set<number>();
let runningHandlers = 0;
let reaper: Socket | undefined;
let watching = false;

/** @internal Starts to track the programs of handlers, once for the whole process. */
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
 * Decides which job owns a new program. The async context alone does not tell, because a concurrency limiter can start
 * one job's program in a callback of another job. So the stack must also lead back to a handler, or only one handler
 * may be running. A program loses its owner when it is unref'd, or when another job writes to it.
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

/** @internal Notes that a handler has returned. The programs that it leaves behind then belong to no job. */
export function noteReturn(job: Attempt): void {
  job.hasReturned = true;
  runningHandlers--;
  if (programs.size === 0) return;
  for (const program of programs.values()) if (program.owner === job) program.owner = undefined;
}

/**
 * @internal Ends the programs of a stopped job. A program that may be shared is ended only if the handler has not
 * returned 500 ms later, because the handler is then probably waiting for it.
 */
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

/** Starts the reaper, and returns its input. A system without /bin/sh has no reaper. */
function startReaper(): Socket | undefined {
  const { NODE_OPTIONS, ...env } = process.env;
  const args = ["-c", reaperScript, process.execPath, reaperSource];
  const shell = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"], env });
  shell.on("error", () => {}).unref();
  const input = (shell.stdin as Socket | null)?.on("error", () => {});
  input?.unref?.(); // Bun has no such method
  return input;
}
