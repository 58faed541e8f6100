// Decides when a worker polls a node for jobs, and how many jobs it asks for.
//
// A *lane* is a set of queues that share a number of slots, where each slot runs one job at a time. Suppose that a
// lane has 10 slots, and 7 are taken. Its next poll asks for 3 jobs. If jobs are short, it also asks for some jobs
// *ahead*: these are prefetched, and wait in the lane until a slot is free (see ahead.ts). A node does not give
// jobs ahead from every queue, so a lane without a free slot polls only if its last answer suggests that it will
// get some.

import { Ahead } from "./ahead.js";
import { type Cell, State } from "./cell.js";
import { type LeasedJob, maxLeases, type Poll } from "./protocol.js";

/** A job that has not started. The background thread may give it back to its queue at any moment. */
export interface Ticket {
  job: LeasedJob;
  cell: Cell;
}

function isHere({ cell }: Ticket): boolean {
  return cell.state !== State.givenBack;
}

/**
 * A poll returns at most 100 jobs. If the free slots alone fill it, the answer does not show whether the queue gives
 * jobs ahead. So a lane tests that after every 16th such answer. More tests would slow down a queue that gives none.
 */
const tryAheadEvery = 16;

/** Queues that share slots and polls, and their jobs that have not started. */
export class Lane {
  readonly ahead = new Ahead();
  /** The number of slots that a handler occupies. */
  taken = 0;
  /** How many of the taken slots have a handler that ignores its stop. */
  stuck = 0;
  /** The number of job starts that are scheduled with setImmediate, and have not run yet. */
  starting = 0;
  waiting: Ticket[] = [];
  /** Jobs that wait until a stopped handler of the same job, or of the same ordered group, has returned. */
  parked: Ticket[] = [];
  /** The polls that have no answer yet. If there are two, they ask for the same, because #secondPoll repeats one. */
  readonly polls: Poll[] = [];
  #hasBacklog = false; // the last answer suggests that a poll would get jobs ahead
  #wasFull = false; // the last answer had as many jobs as a poll can get
  #fullForSlots = 0; // counts the full answers without a job ahead, for tryAheadEvery

  constructor(
    readonly queues: readonly string[],
    public concurrency: number,
  ) {}

  /** Takes the answer to an open poll. `took` is the duration of that poll in milliseconds. */
  receive(tickets: Ticket[], took: number): void {
    const { max = 0, ahead = 0 } = this.polls.pop() ?? {};
    if (tickets.length === max + ahead) this.ahead.polled(took);
    this.#wasFull = tickets.length === maxLeases;
    this.#hasBacklog = tickets.length > max || (this.#wasFull && ++this.#fullForSlots % tryAheadEvery === 0);
    this.waiting.push(...tickets);
    if (!tickets.every(isHere)) this.dropGivenBack();
  }

  /**
   * Takes the oldest waiting job. It checks the job's cell, because the message "givenBack" may still be on its way.
   */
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

  /**
   * Returns the poll to send now, if any. A *suspect* is a job that was running during two crashes. While the worker
   * runs a suspect, or one waits in this lane, the lane neither asks for further suspects nor prefetches.
   */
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
   * Returns a second, simultaneous poll if full polls in a row are too slow for the worker. Redis, the node and the
   * worker then work at the same time. Both polls ask only for jobs ahead, so neither waits for jobs or brings a
   * suspect. A lane with one slot never does this, because the answers may overtake each other, and a single slot must
   * keep the order of its queue.
   */
  #secondPoll(free: number, wanted: number): Poll | undefined {
    const [first, second] = this.polls;
    if (second || first?.ahead !== maxLeases || !this.#wasFull || this.concurrency === 1) return undefined;
    return wanted > 0 && wanted + free >= 2 * maxLeases ? first : undefined;
  }
}
