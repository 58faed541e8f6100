import type { ChildProcess, SpawnOptions } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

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
  subscribe("child_process", (message) => {
    // The message comes before the start. A later callback could be too late: the handler may block or crash.
    const child = (message as { process: Spawnable }).process;
    const { spawn } = child;
    child.spawn = (options) => {
      if (options.detached || !isInHandler()) return spawn.call(child, options);
      const result = spawn.call(child, { ...options, detached: process.platform !== "win32" });
      if (child.pid) listener(child, child.pid, options);
      return result;
    };
  });
}
