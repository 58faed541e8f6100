import { longestPoll, stopGrace } from "../protocol.js";
import type { Process } from "./guard.js";
import type { Leases } from "./leases.js";

const lastWords = 3000; // for the code after run()
const longestStop = 365 * 86_400_000;

/** The state of one worker, for systemd and for the health checks. */
export class Vitals {
  paused = false;
  draining = false;
  readonly leases: Leases;
  readonly #process: Process;
  #pingedAt: number | undefined; // while the main thread has not answered

  constructor(leases: Leases, process: Process) {
    this.leases = leases;
    this.#process = process;
  }

  /** A node has answered. A paused worker asks none. */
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

  /** For how long the main thread has been silent. A job may block it for as long as its timeout allows. */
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
