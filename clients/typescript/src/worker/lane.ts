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

/**
 * If the free slots fill a poll, its answer does not show whether the queue gives jobs ahead. After so
 * many such answers a lane tries it. More tries would slow down a queue that gives none.
 */
const tryAheadEvery = 16;

/** Queues that share slots and polls, and their jobs that have not started. */
export class Lane {
  readonly ahead = new Ahead();
  /** Slots with a handler. */
  taken = 0;
  /** How many of the taken slots have a handler that ignores its stop. */
  stuck = 0;
  /** Starts that wait for their turn of the event loop. */
  starting = 0;
  waiting: Ticket[] = [];
  parked: Ticket[] = [];
  /** The open ones. If there are two, they are equal: see #secondPoll. */
  readonly polls: Poll[] = [];
  #hasBacklog = false; // the last answer had jobs to wait
  #wasFull = false; // it had as many jobs as a poll can get
  #fullForSlots = 0; // counts such answers that had no room for a job ahead

  constructor(
    readonly queues: readonly string[],
    public concurrency: number,
  ) {}

  /** Ends an open poll, which took so many milliseconds. */
  receive(tickets: Ticket[], took: number): void {
    const { max = 0, ahead = 0 } = this.polls.pop() ?? {};
    if (tickets.length === max + ahead) this.ahead.polled(took);
    this.#wasFull = tickets.length === maxLeases;
    this.#hasBacklog = tickets.length > max || (this.#wasFull && ++this.#fullForSlots % tryAheadEvery === 0);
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
    const free = this.concurrency - this.taken - this.waiting.length;
    const wanted = mayAskAhead && !runsSuspect ? this.ahead.wanted(this.concurrency) : 0;
    const poll = this.polls.length > 0 ? this.#secondPoll(free, wanted) : this.#firstPoll(free, wanted, runsSuspect);
    if (poll) this.polls.push(poll);
    return poll;
  }

  #firstPoll(free: number, wanted: number, runsSuspect: boolean): Poll | undefined {
    const max = Math.min(Math.max(free, 0), maxLeases);
    const ahead = Math.max(Math.min(wanted + Math.min(free, 0), maxLeases - max), 0);
    if (max === 0 && !(this.#hasBacklog && ahead > 0 && ahead >= Math.min(wanted / 2, maxLeases))) return undefined;
    const suspects = !runsSuspect && !this.waiting.some(({ job }) => job.suspect);
    return { queues: this.queues, max, ahead: suspects ? ahead : 0, suspects };
  }

  /**
   * If one full poll after the other is too slow, a second one lets Redis, the node and the worker work
   * at the same time. Both ask only ahead, so neither waits for jobs or brings a suspect. Their answers
   * may overtake each other, and a single slot must keep the order of its queue.
   */
  #secondPoll(free: number, wanted: number): Poll | undefined {
    const [first, second] = this.polls;
    if (second || first?.ahead !== maxLeases || !this.#wasFull || this.concurrency === 1) return undefined;
    return wanted > 0 && wanted + free >= 2 * maxLeases ? first : undefined;
  }
}
