import type { ChildProcess, SpawnOptions } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { warnOnce } from "../values.js";
import { headline } from "./outcome.js";

interface Spawnable extends ChildProcess {
  spawn(options: SpawnOptions): unknown;
}

/**
 * Calls the listener for each program that this thread starts for a handler, unless it is detached or started
 * synchronously. Such a program gets a session of its own, so that Ctrl-C reaches only the worker.
 */
export function onSpawn(
  isInHandler: () => boolean,
  listener: (child: ChildProcess, pid: number, options: SpawnOptions) => void,
): void {
  // The message comes before the start. A later callback could be too late: the handler may block or crash.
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

/** Turns a failure into a warning. Otherwise a job would fail although its program runs, and start it again. */
export function tryTracking(track: () => void): void {
  try {
    track();
  } catch (error) {
    warnOnce("tracking", `the worker cannot track a child process, so it may outlive its job: ${headline(error)}`);
  }
}
