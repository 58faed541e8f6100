// Sums up whether a worker is able to take jobs, and if not, why. The health server (health.ts) and the reports to
// systemd (notifier.ts) both use this answer. It is computed in the background thread, which learns of a blocked
// event loop by pinging the main thread.

import { longestPoll, stopGrace } from "../protocol.js";
import type { Process } from "./guard.js";
import type { Leases } from "./leases.js";

const lastWords = 3000; // milliseconds left to the application's code after run()
const longestStop = 365 * 86_400_000;

/** The state of one worker. */
export class Vitals {
  paused = false;
  draining = false;
  readonly leases: Leases;
  readonly #process: Process;
  #pingedAt: number | undefined; // set while a ping to the main thread has no answer

  constructor(leases: Leases, process: Process) {
    this.leases = leases;
    this.#process = process;
  }

  /** Whether a node has answered. A paused worker counts as started too, because it asks no node. */
  get hasStarted(): boolean {
    return this.leases.hasAnswer || this.paused;
  }

  /** The longest time that Session.run takes for a stop, in milliseconds. */
  get stopTime(): number {
    const { shutdownTimeout, connection } = this.leases.data;
    return Math.min(
      shutdownTimeout + 2 * (stopGrace + connection.requestTimeout) + longestPoll + lastWords,
      longestStop,
    );
  }

  /**
   * For how many milliseconds the main thread has not answered a ping. It is 0 while a job that has not been stopped is
   * running there, because a job may block the thread for as long as its timeout allows.
   */
  get silence(): number {
    return this.#pingedAt === undefined || this.#runsJob() ? 0 : performance.now() - this.#pingedAt;
  }

  /** Why the worker takes no jobs now. */
  get trouble(): string | undefined {
    if (this.draining) return "draining";
    if (this.silence > this.leases.data.stuckTimeout) return "the event loop is blocked";
    if (this.paused) return "paused";
    return this.leases.outage ?? (this.leases.hasAnswer ? undefined : "no node has answered yet");
  }

  ping(): void {
    if (this.#pingedAt === undefined) this.leases.send({ type: "ping" });
    if (this.#pingedAt === undefined || this.#runsJob()) this.#pingedAt = performance.now();
  }

  pong(): void {
    this.#pingedAt = undefined;
  }

  #runsJob(): boolean {
    return this.#process.isHealthy(this.leases.data.currentSerial[0] as number);
  }
}

/** Returns why one of the workers takes no jobs now. */
export function troubleOf(workers: Iterable<Vitals>): string | undefined {
  return [...workers].map(({ trouble }) => trouble).find(Boolean);
}
