// *Settles* the jobs that have ended, which means that it reports their outcomes to a node.
//
// With short jobs, one request for each outcome would cost more CPU than the jobs. So the first outcome is sent at
// once, and the outcomes of the next 10 ms share a request, of up to 100 entries. A request that gets no answer is
// repeated, because a job whose outcome is lost would run again. If a node refuses a request, it is halved until
// the bad outcome is alone, so that the other jobs are not affected.

import type { ApiError } from "../../errors.js";
import { takeBatch } from "../../json.js";
import { failed, Tries } from "../../nodes.js";
import { State } from "../cell.js";
import { isFailure } from "../outcome.js";
import { maxLeases, type Outcome } from "../protocol.js";
import type { Heartbeats } from "./heartbeats.js";
import { type Lease, type Leases, statuses } from "./leases.js";

/** Milliseconds between two requests that are not full. A request costs as much CPU as ten outcomes in it. */
const spacing = 10;
const mostCalls = 2;

interface Entry {
  lease: Lease;
  text: string;
  /** If the job has failed in a call of a `handleMany` handler: the id of that call. */
  failedCall: string | undefined;
  /** The entry makes its job dead, in place of an outcome that a node has refused. */
  substitute?: boolean;
}

/** Sends the outcomes of one worker. */
export class Settler {
  readonly #leases: Leases;
  readonly #heartbeats: Heartbeats;
  readonly #queue: Entry[] = [];
  #waiters: (() => void)[] = [];
  #unsettled = 0;
  #calls = 0;
  #resting = false;
  #closed = false;
  #releasing = false; // an open request gives jobs back; none may overtake it, so that they keep their order

  constructor(leases: Leases, heartbeats: Heartbeats) {
    this.#leases = leases;
    this.#heartbeats = heartbeats;
  }

  get unsettled(): number {
    return this.#unsettled;
  }

  /** Queues an outcome. Only the first outcome of a lease counts. Call `send` afterwards. */
  add(lease: Lease, outcome: Outcome): void {
    if (lease.ended || !this.#leases.held.has(lease.cell.serial)) return;
    lease.ended = true;
    this.#unsettled++;
    this.#queue.push(entry(lease, outcome));
  }

  /** Drops the outcomes that no node has taken. */
  close(): void {
    this.#closed = true;
  }

  /** Waits until fewer outcomes are unsettled. */
  async fewerThan(count: number): Promise<void> {
    while (this.#unsettled >= count) await new Promise<void>((wake) => this.#waiters.push(wake));
  }

  /** Starts the requests that are due. Up to two full batches may be under way, but a smaller batch only alone. */
  send(): void {
    const queue = this.#queue;
    while (queue.length >= maxLeases ? this.#calls < mostCalls : queue.length > 0 && !this.#calls && !this.#resting) {
      if (this.#closed || this.#releasing) return;
      const batch = takeBatch(queue, maxLeases, ({ text }) => text);
      const releases = batch.some(({ lease }) => lease.cell.state === State.givenBack);
      this.#releasing = releases;
      this.#calls++;
      this.#rest();
      void this.#settle(batch).then(() => {
        if (releases) this.#releasing = false;
        this.#calls--;
        this.send();
      });
    }
  }

  #rest(): void {
    if (this.#resting) return;
    this.#resting = true;
    setTimeout(() => {
      this.#resting = false;
      this.send();
    }, spacing);
  }

  async #settle(batch: Entry[]): Promise<void> {
    // The failures of one shared call need their own request, because a header names that call for all entries.
    const [{ failedCall }] = batch as [Entry];
    const others = batch.filter((each) => each.failedCall !== failedCall);
    if (others.length > 0) {
      await this.#settle(batch.filter((each) => each.failedCall === failedCall));
      return this.#settle(others);
    }
    if (batch.some(({ lease }) => lease.log)) await this.#heartbeats.flushLogs(batch.map(({ lease }) => lease));
    const tries = new Tries();
    const body = `[${batch.map(({ text }) => text).join(",")}]`;
    const headers: Record<string, string> = failedCall ? { "kelpie-call": failedCall } : {};
    const call = { path: "/v1/lease/settle", body, headers, read: statuses(batch.length) };
    try {
      const answer = await this.#leases.post(call, tries);
      if (answer !== failed) return this.#forget(batch);
    } catch (refusal) {
      return this.#refused(batch, refusal as ApiError);
    }
    await tries.pause();
    this.#queue.push(...batch); // at the end, since on a Redis Cluster the other queues may still work
  }

  /** Handles a refused request. One bad entry, or the size of the whole, may be the cause, so it tries the halves. */
  async #refused(batch: Entry[], refusal: ApiError): Promise<void> {
    const [{ lease, substitute }] = batch as [Entry];
    if (refusal.status !== 413 && refusal.status !== 422) {
      this.#leases.refuse(refusal);
      this.#forget(batch);
    } else if (batch.length > 1) {
      await this.#settle(batch.slice(0, batch.length >> 1));
      await this.#settle(batch.slice(batch.length >> 1));
    } else if (substitute) {
      this.#leases.send({ type: "warning", text: `a result was refused; its job will run again: ${refusal.detail}` });
      this.#forget(batch);
    } else {
      const error = JSON.stringify(`the outcome was refused: ${refusal.detail}`);
      await this.#settle([{ ...entry(lease, `"outcome":"dead","error":${error}`), substitute: true }]);
    }
  }

  #forget(batch: Entry[]): void {
    for (const { lease } of batch) this.#leases.held.delete(lease.cell.serial);
    this.#unsettled -= batch.length;
    for (const wake of this.#waiters.splice(0)) wake();
  }
}

function entry(lease: Lease, outcome: Outcome): Entry {
  const failedCall = lease.call && isFailure(outcome) ? lease.call : undefined;
  return { lease, text: `{"lease":${JSON.stringify(lease.text)},${outcome}}`, failedCall };
}
