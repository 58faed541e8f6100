// Watches the clock for all jobs of a worker. It runs in the background thread, so it works even while a handler
// blocks the main thread. Every 50 ms it reads each job's state from shared memory (../cell.ts), and acts on it:
//
//   - A job that has not started within 900 ms, or a prefetched job within 100 ms, is given back to its queue, so
//     that another worker can run it. That spends no attempt.
//   - A job that has run for its whole timeout is told to stop. If the main thread has not reported that timeout
//     400 ms later, it is reported from here.
//   - A job that has completed is passed to the Settler.

import { Cell, type Cells, newCells, State } from "../cell.js";
import { type StopReason, TimedOut } from "../job.js";
import { done, released, thrown } from "../outcome.js";
import { type LeasedJob, timeoutOf, waitForStart } from "../protocol.js";
import type { Lease, Leases } from "./leases.js";
import type { Settler } from "./settler.js";

const tick = 50;
const waitAhead = 100;
// After a timeout, the main thread gets this long to report it, because its report may include the handler's stack.
const waitForMain = 400;
// The outcome of a *parked* job whose wait is over: it has waited for a stopped handler of the same job or ordered
// group, which has not returned. If the job were released, it would come back at once.
const snoozed = '"outcome":"snoozed","after":"1000ms"';

/** The watch of one worker. */
export class Watch {
  /** The jobs that wait or whose handler runs, oldest first. Some already have an outcome, as after a timeout. */
  open: Lease[] = [];
  readonly #leases: Leases;
  readonly #settler: Settler;
  readonly #onTick: () => void;
  #timer: NodeJS.Timeout | undefined;
  #paused = false;

  constructor(leases: Leases, settler: Settler, onTick: () => void) {
    this.#leases = leases;
    this.#settler = settler;
    this.#onTick = onTick;
  }

  /** Takes the jobs of a poll, and returns their cells. The first `slots` are for free slots, the rest prefetched. */
  add(jobs: LeasedJob[], slots: number): Cells | undefined {
    if (jobs.length === 0) return undefined;
    const cells = newCells(jobs.length);
    const now = performance.now();
    for (const [i, job] of jobs.entries()) {
      const lease = leaseOf(job, new Cell(cells, i), now, i < slots ? waitForStart : waitAhead);
      this.#leases.held.set(lease.cell.serial, lease);
      this.open.push(lease);
    }
    this.#timer ??= setInterval(() => this.#tick(), tick);
    if (this.#paused) this.check();
    return cells;
  }

  pause(paused: boolean): void {
    this.#paused = paused;
    this.check();
  }

  /** Stops a handler, or gives back a job that has not started. */
  stop(lease: Lease, reason: StopReason): void {
    if (lease.stopped || lease.ended) return;
    lease.stopped = true;
    if (lease.cell.take(State.givenBack)) this.#giveBack([[lease, released]]);
    else this.#leases.send({ type: "stop", serial: lease.cell.serial, reason });
  }

  renew(serial: number, ago: number): void {
    const lease = this.#leases.held.get(serial);
    if (lease && !lease.stopped) lease.startedAt = performance.now() - ago;
  }

  check(): void {
    const now = performance.now();
    const back: [Lease, string][] = [];
    let isLate = this.#paused; // once a job is late, the jobs behind it go back too, to keep their order
    this.open = this.open.filter((lease) => {
      const { state } = lease.cell;
      if (state === State.running || state === State.timedOut) return this.#time(lease, now);
      if (state === State.completed) this.#settler.add(lease, done);
      if (state !== State.waiting && state !== State.parked) return false;
      if (!(isLate || now >= lease.startBy) || !lease.cell.move(state, State.givenBack)) return true;
      isLate ||= state === State.waiting;
      back.push([lease, state === State.parked && !this.#paused ? snoozed : released]);
      return false;
    });
    if (back.length > 0) this.#giveBack(back);
    this.#settler.send();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #tick(): void {
    this.check();
    this.#onTick();
    if (this.open.length === 0) this.close();
  }

  #giveBack(back: [Lease, string][]): void {
    // A node puts each released job at the front of its queue, so the newest job must be released first.
    back.reverse().sort(([a], [b]) => b.fence - a.fence);
    for (const [lease, outcome] of back) this.#settler.add(lease, outcome);
    this.#settler.send();
    this.#leases.send({ type: "givenBack" });
  }

  #time(lease: Lease, now: number): true {
    lease.startedAt ??= now;
    const over = now - lease.startedAt - lease.timeout;
    if (over >= 0 && !lease.stopped && lease.cell.move(State.running, State.timedOut)) {
      lease.stopped = true;
      this.#leases.send({ type: "stop", serial: lease.cell.serial, reason: "timeout" });
    } else if (over >= waitForMain && !lease.ended && lease.cell.state === State.timedOut) {
      this.#settler.add(lease, thrown(new TimedOut(lease.place)));
    }
    return true;
  }
}

function leaseOf(job: LeasedJob, cell: Cell, now: number, patience: number): Lease {
  return {
    text: job.lease,
    id: job.id,
    kind: job.kind,
    fence: job.fence,
    cell,
    maxAttempts: job.max_attempts,
    timeout: timeoutOf(job),
    startBy: now + patience,
    startedAt: undefined,
    place: undefined,
    confirmedAt: now,
    stopped: false,
    ended: false,
    call: undefined,
    progress: undefined,
    log: undefined,
  };
}
