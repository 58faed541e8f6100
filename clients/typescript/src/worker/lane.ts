import { Ahead } from "./ahead.js";
import { type Cell, State } from "./cell.js";
import { type LeasedJob, maxLeases, type Poll } from "./protocol.js";

/** A job that has not started. The other thread may give it back at any moment. */
export interface Ticket {
  job: LeasedJob;
  cell: Cell;
}

function isHere({ cell }: Ticket): boolean {
  return cell.state !== State.givenBack;
}

/** Queues that share slots and one poll, and their jobs that have not started. */
export class Lane {
  readonly ahead = new Ahead();
  /** Slots with a handler. */
  taken = 0;
  /** Those of them whose handler ignores its stop. */
  stuck = 0;
  /** Starts that wait for their turn of the event loop. */
  starting = 0;
  waiting: Ticket[] = [];
  parked: Ticket[] = [];
  poll: Poll | undefined;
  #hasBacklog = false; // the last answer had jobs to wait

  constructor(
    readonly queues: readonly string[],
    public concurrency: number,
  ) {}

  /** Ends the open poll, which took so many milliseconds. */
  receive(tickets: Ticket[], took: number): void {
    const { max = 0, ahead = 0 } = this.poll ?? {};
    if (tickets.length === max + ahead) this.ahead.polled(took);
    this.#hasBacklog = tickets.length > max;
    this.poll = undefined;
    this.waiting.push(...tickets);
    if (!tickets.every(isHere)) this.dropGivenBack();
  }

  /** Takes the oldest waiting job. The message that jobs were given back may still be on its way. */
  nextTicket(): Ticket | undefined {
    const [oldest] = this.waiting;
    if (oldest && !isHere(oldest)) this.dropGivenBack();
    return this.waiting.shift();
  }

  /** Lets the parked jobs try again. */
  unpark(): void {
    if (this.parked.length > 0) this.waiting.unshift(...this.parked.splice(0));
  }

  dropGivenBack(): void {
    if (!this.waiting.every(isHere)) this.ahead.missed(this.concurrency);
    this.waiting = this.waiting.filter(isHere);
    this.parked = this.parked.filter(isHere);
  }

  /** Returns the poll to send now, if any. */
  nextPoll(mayAskAhead: boolean, runsSuspect: boolean): Poll | undefined {
    if (this.poll) return undefined;
    const free = this.concurrency - this.taken - this.waiting.length;
    const max = Math.min(Math.max(free, 0), maxLeases);
    const wanted = mayAskAhead && !runsSuspect ? this.ahead.wanted(this.concurrency) : 0;
    const ahead = Math.max(Math.min(wanted + Math.min(free, 0), maxLeases - max), 0);
    if (max === 0 && !(this.#hasBacklog && ahead > 0 && ahead >= Math.min(wanted / 2, maxLeases))) return undefined;
    const suspects = !runsSuspect && !this.waiting.some(({ job }) => job.suspect);
    this.poll = { queues: this.queues, max, ahead: suspects ? ahead : 0, suspects };
    return this.poll;
  }
}
