// Notices when a handler starts a program with node:child_process, so that the worker can end that program together
// with its job (programs.ts). Handlers use Node's ordinary functions, and need not tell the worker. Node announces
// each new child process on a diagnostics channel, and this file subscribes to that channel.

import type { ChildProcess, SpawnOptions } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { warnOnce } from "../values.js";
import { headline } from "./outcome.js";

interface Spawnable extends ChildProcess {
  spawn(options: SpawnOptions): unknown;
}

/**
 * Calls the listener for each program that this thread starts for a handler, unless it is detached or started
 * synchronously. Except on Windows, a reported program gets a session of its own, so that Ctrl-C reaches only the
 * worker.
 */
export function onSpawn(
  isInHandler: () => boolean,
  listener: (child: ChildProcess, pid: number, options: SpawnOptions) => void,
): void {
  // Node's message comes before the program starts, so there is no pid yet. Wrap `spawn` to get the pid at once. A
  // later callback could be too late, because the handler may block or crash first.
  const watch = (child: Spawnable): void => {
    const { spawn } = child;
    child.spawn = (options) => {
      if (options.detached || !isInHandler()) return spawn.call(child, options);
      const result = spawn.call(child, { ...options, detached: process.platform !== "win32" });
      const { pid } = child;
      if (pid) tryTracking(() => listener(child, pid, options));
      return result;
    };
  };
  subscribe("child_process", (message) => tryTracking(() => watch((message as { process: Spawnable }).process)));
}

/** Turns an error of the tracking into a warning. Otherwise the job would fail, and start its program a second time. */
export function tryTracking(track: () => void): void {
  try {
    track();
  } catch (error) {
    warnOnce("tracking", `the worker cannot track a child process, so it may outlive its job: ${headline(error)}`);
  }
}
