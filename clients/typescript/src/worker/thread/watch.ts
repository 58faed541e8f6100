import { Cell, type Cells, newCells, State } from "../cell.js";
import { type StopReason, TimedOut } from "../job.js";
import { done, released, thrown } from "../outcome.js";
import { type LeasedJob, timeoutOf, waitForStart } from "../protocol.js";
import type { Lease, Leases } from "./leases.js";
import type { Settler } from "./settler.js";

const tick = 50;
const waitAhead = 100;
const waitForMain = 400; // after a time-out; the main thread may know where the handler was
const snoozed = '"outcome":"snoozed","after":"1000ms"';

/** Follows the cells of all jobs. It gives back those that do not start soon, and times the others from their start. */
export class Watch {
  /** The jobs that wait or whose handler runs, oldest first. Some are settled already. */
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

  /** Takes the answer to a poll for so many free slots, and returns the cells of its jobs. */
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
    let isLate = this.#paused; // then the jobs behind it go too, so that they keep their order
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
    back.reverse().sort(([a], [b]) => b.fence - a.fence); // each goes before the last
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
