import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

interface Spawnable extends ChildProcess {
  spawn(options: { detached?: boolean }): unknown;
}

/** Calls the listener for each program that this thread starts, unless it is detached or started synchronously. */
export function onSpawn(listener: (child: ChildProcess, pid: number) => void): void {
  subscribe("child_process", (message) => {
    // The message comes before the start. A later callback could be too late: the handler may block or crash.
    const child = (message as { process: Spawnable }).process;
    const { spawn } = child;
    child.spawn = (options) => {
      const result = spawn.call(child, options);
      if (child.pid && !options.detached) listener(child, child.pid);
      return result;
    };
  });
}
