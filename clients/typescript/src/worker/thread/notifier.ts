// Reports the state of a process's workers to systemd, for a service with Type=notify. systemd then counts the
// service as started only when it can really take jobs, and its watchdog restarts a process whose event loop is
// stuck. The messages are:
//
//	READY      a node has answered each worker that is not paused
//	STATUS     one line for people, whenever it changes
//	WATCHDOG   regularly, unless the event loop is stuck. It goes on without nodes, since a restart would not help
//	STOPPING   all workers are shutting down, with the time that this may take

import { execFile } from "node:child_process";
import type { Systemd } from "../systemd.js";
import { troubleOf, type Vitals } from "./vitals.js";

const checkStarting = 20;
const checkRunning = 1000;
const patience = 5000; // milliseconds that a run of systemd-notify may take
const longestStatus = 500;

/** Sends the messages with the program systemd-notify, because Node has no datagram Unix sockets. */
export class Notifier {
  readonly workers = new Set<Vitals>();
  readonly #systemd: Systemd;
  #timer: NodeJS.Timeout | undefined;
  #watchdogAt = Number.NEGATIVE_INFINITY;
  #status = "";
  #ready = false;
  #stopping = false;
  #sending = false;
  #warned = false;

  constructor(systemd: Systemd) {
    this.#systemd = systemd;
  }

  /** Sends what has changed, and sets a timer for the next check. */
  check(): void {
    const workers = [...this.workers];
    const interval = Math.min(this.#ready ? checkRunning : checkStarting, this.#systemd.watchdog / 8 || checkRunning);
    clearTimeout(this.#timer);
    if (workers.length === 0) return;
    this.#timer = setTimeout(() => this.check(), interval);

    const lines: string[] = [];
    if (!this.#stopping && workers.every(({ draining }) => draining)) {
      this.#stopping = true;
      const ms = Math.max(...workers.map(({ stopTime }) => stopTime));
      lines.push("STOPPING=1", `EXTEND_TIMEOUT_USEC=${Math.ceil(ms * 1000)}`);
    } else if (this.#sending) {
      return; // messages keep their order. Only a stop cannot wait, because the process may end soon
    } else if (!this.#ready && workers.every(({ hasStarted, draining }) => hasStarted && !draining)) {
      this.#ready = true;
      lines.push("READY=1");
    }
    const status = (troubleOf(workers) ?? "ready").replace(/\p{Cc}/gu, " ").slice(0, longestStatus);
    if (status !== this.#status) lines.push(`STATUS=${status}`);
    this.#status = status;
    if (this.#isWatchdogDue(workers, interval)) {
      this.#watchdogAt = performance.now();
      lines.push("WATCHDOG=1");
    }
    if (lines.length > 0) this.#send(lines);
  }

  #isWatchdogDue(workers: Vitals[], interval: number): boolean {
    const { watchdog } = this.#systemd;
    if (watchdog === 0 || performance.now() + interval - this.#watchdogAt < watchdog / 2) return false;
    return workers.every(({ silence }) => silence < watchdog / 4);
  }

  #send(lines: string[]): void {
    const done = (error: Error | null): void => {
      this.#sending = false;
      if (!error || this.#warned) return;
      this.#warned = true;
      const text = `cannot send to systemd (NOTIFY_SOCKET): ${error.message.trim().split("\n").at(-1)}`;
      [...this.workers][0]?.leases.send({ type: "warning", text });
    };
    const env = { PATH: process.env.PATH, NOTIFY_SOCKET: this.#systemd.socket };
    this.#sending = true;
    try {
      execFile("systemd-notify", lines, { env, timeout: patience }, done);
    } catch (error) {
      done(error as Error); // such as ENOMEM
    }
  }
}
