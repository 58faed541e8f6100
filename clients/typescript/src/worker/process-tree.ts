// Finds and ends programs (child processes), together with the programs that these have started.
//
// Killing only a handler's direct child is not enough: if that is a shell, the command inside it would go on. Node
// has no API for a tree of processes, so this file reads /proc on Linux, and calls ps elsewhere. programs.ts
// decides which programs must end.

import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { sleep } from "../duration.js";

const killAfter = 500;

interface Entry {
  pid: number;
  parent: number;
  group: number;
}

function read(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return ""; // the process has ended, or the system has no such file
  }
}

function entry([pid, parent, group]: string[]): Entry {
  return { pid: Number(pid), parent: Number(parent), group: Number(group) };
}

function linuxEntry(pid: string): Entry {
  const fields = read(`/proc/${pid}/stat`).replace(/^.*\) \S+ /s, "");
  return entry([pid, ...fields.split(" ", 2)]);
}

/** Lists all processes. The list is empty on a system that has neither /proc nor ps. */
function allProcesses(): Entry[] {
  try {
    if (process.platform === "linux") {
      const pids = readdirSync("/proc").filter((name) => /^\d+$/.test(name));
      return pids.map(linuxEntry);
    }
    const lines = execFileSync("ps", ["-A", "-o", "pid=,ppid=,pgid="], { encoding: "latin1" }).trim().split("\n");
    return lines.map((line) => entry(line.trim().split(/\s+/)));
  } catch {
    return [];
  }
}

/** Lists the children of one process. On a busy machine, listing all processes would block the event loop too long. */
function linuxChildren(pid: number): number[] {
  try {
    const lists = readdirSync(`/proc/${pid}/task`).map((task) => read(`/proc/${pid}/task/${task}/children`));
    return lists.join(" ").split(" ").filter(Boolean).map(Number);
  } catch {
    return []; // it has ended
  }
}

export function withDescendants(roots: Iterable<number>): number[] {
  const all = existsSync("/proc/thread-self/children") ? undefined : allProcesses();
  const found = new Set(roots);
  for (const pid of found) {
    const children = all?.filter(({ parent }) => parent === pid).map((child) => child.pid) ?? linuxChildren(pid);
    for (const child of children) found.add(child);
  }
  return [...found];
}

/** Returns the children of this process that are not detached. */
function attached(all: Entry[]): number[] {
  return all.filter(({ pid, parent, group }) => parent === process.pid && group !== pid).map(({ pid }) => pid);
}

/** Returns the programs that a thread has started with calls such as execSync. Only Linux reveals them. */
export function programsOfThread(task: string): number[] {
  return attached(read(`/proc/${task}/children`).split(" ").filter(Boolean).map(linuxEntry));
}

/** Sends a signal to processes, and returns the pids that still exist. The signal 0 only checks. */
function signal(pids: number[], name: NodeJS.Signals | 0): number[] {
  return pids.filter((pid) => {
    try {
      return process.kill(pid, name);
    } catch {
      return false;
    }
  });
}

/** Sends SIGTERM, and half a second later SIGKILL to the rest. */
export async function endProcesses(pids: number[]): Promise<void> {
  let left = signal(pids, "SIGTERM");
  for (const end = performance.now() + killAfter; left.length > 0 && performance.now() < end; left = signal(left, 0)) {
    await sleep(20);
  }
  if (left.length > 0) signal(withDescendants(left), "SIGKILL");
}

/** Kills the programs in this process's own group. The reaper (programs.ts) ends the other programs of handlers. */
export function killPrograms(): void {
  signal(withDescendants(attached(allProcesses())), "SIGKILL");
}
