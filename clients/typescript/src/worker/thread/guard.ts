// Detects a handler that blocks the event loop although it must stop, such as an endless loop after its timeout.
//
// Such a handler never sees `job.signal`, and no other job of the process can run. So while any handler must stop,
// the background thread pings the main thread. If no answer comes for `stuckTimeout`, the guard logs where the
// handler is, and ends the process if the worker manages it. After the shutdown timeout it waits only 1 s. A job
// that has not been stopped may block the event loop for as long as its own timeout allows.

import { durationWords } from "../../duration.js";
import { print } from "../log-queue.js"; // the application's logger needs the main thread
import { stopGrace } from "../protocol.js";
import { lookAtMain } from "./interrupt.js";
import type { Lease, Leases } from "./leases.js";

const lookAfter = 100;
const lookEvery = 1000;
const pingEvery = 200;

/** What concerns all workers of the process. main.ts implements it. */
export interface Process {
  /** Reports whether a worker holds the job with this serial number, and has not stopped its handler. */
  isHealthy(serial: number): boolean;
  /** A worker has begun to drain. */
  changed(): void;
  /** Hands back the jobs of all workers, and ends the process. */
  end(): void;
}

/** The guard of one worker. */
export class Guard {
  readonly #leases: Leases;
  readonly #process: Process;
  #deadline = Number.POSITIVE_INFINITY; // when the shutdown timeout ends
  #pingedAt = Number.NEGATIVE_INFINITY;
  #lookedAt = Number.NEGATIVE_INFINITY;
  #answered = true;
  #told = false;

  constructor(leases: Leases, process: Process) {
    this.#leases = leases;
    this.#process = process;
  }

  /** The worker has been told to stop. */
  close(force: boolean): void {
    this.#deadline = Math.min(this.#deadline, performance.now() + (force ? 0 : this.#leases.data.shutdownTimeout));
  }

  pong(): void {
    this.#answered = true;
    this.#told = false;
  }

  /** Is called at each tick of the Watch, with the jobs that wait or run. */
  check(open: Lease[]): void {
    const now = performance.now();
    const isOverdue = now >= this.#deadline;
    const stopped = open.filter((lease) => lease.stopped);
    if (stopped.length === 0 && !isOverdue) return;
    const silence = now - this.#pingedAt;
    if (this.#answered) {
      if (silence < pingEvery) return;
      this.#answered = false;
      this.#pingedAt = now;
      this.#leases.send({ type: "ping" });
      return;
    }
    const { stuckTimeout, manageProcess, currentSerial } = this.#leases.data;
    if (!isOverdue && this.#process.isHealthy(currentSerial[0] as number)) {
      this.#pingedAt = now; // a job may block for as long as its timeout allows
      return;
    }
    if (silence >= lookAfter && now - this.#lookedAt >= lookEvery) this.#look(open, now);
    if (this.#told || silence < (isOverdue ? stopGrace : Math.max(stuckTimeout, stopGrace))) return;
    this.#told = true;
    for (const { id, kind, place = "" } of isOverdue ? open : stopped) {
      const what = `it must stop, but the event loop has been blocked for ${durationWords(silence)}`;
      print(`job ${id} (${kind}) is stuck: ${what}${place}`);
    }
    if (manageProcess) this.#process.end();
  }

  /** Asks the inspector which handler blocks the main thread, and notes that place with its job. */
  #look(open: Lease[], now: number): void {
    this.#lookedAt = now;
    lookAtMain(this.#leases.data.interrupts, (blocker) => {
      const lease = open.find(({ text }) => text === blocker?.lease);
      if (lease) lease.place = blocker?.place;
    });
  }
}
