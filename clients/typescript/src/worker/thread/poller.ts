// Asks the nodes for jobs, whenever the main thread has room for some (../lane.ts decides that).
//
// If no job is waiting, a node holds the request for up to 2 s, so that a new job starts at once. Jobs that arrive
// are registered with the Watch before the main thread gets them, so they have heartbeats even if that thread is
// blocked. Polls pause while 400 outcomes are not yet reported, so that a worker does not take jobs faster than it
// can finish them.

import { setMaxListeners } from "node:events";
import { durationText, sleep } from "../../duration.js";
import type { ApiError } from "../../errors.js";
import { failed, Tries } from "../../nodes.js";
import { type LeasedJob, longestPoll, maxLeases, type Poll } from "../protocol.js";
import type { Leases } from "./leases.js";
import type { Settler } from "./settler.js";
import type { Watch } from "./watch.js";

// The wait of a poll that excludes suspects (jobs that ran during crashes). It is shorter than the usual wait, so
// that the next suspect can come soon after this worker's suspect ends.
const waitWithoutSuspects = 1000;
const overdue = 3000; // a node holds a poll at most 2 s beyond its wait
const mostKinds = 1000;
const mostOtherKinds = 100;
const mostUnsettled = 4 * maxLeases;

/** Sends the polls of one worker. */
export class Poller {
  readonly #leases: Leases;
  readonly #settler: Settler;
  readonly #watch: Watch;
  readonly #closed = new AbortController();
  readonly #hangUp = new AbortController();
  readonly #open = new Set<Tries>();
  readonly #otherKinds = new Set<string>();
  #answeredBy: string | undefined; // the node that has answered the last poll, or "" if that poll failed

  constructor(leases: Leases, settler: Settler, watch: Watch) {
    this.#leases = leases;
    this.#settler = settler;
    this.#watch = watch;
    setMaxListeners(0, this.#closed.signal, this.#hangUp.signal); // each lane adds a listener
  }

  /** Makes one poll. It answers the main thread even after a failure, because that thread then plans the next poll. */
  async poll(lane: number, poll: Poll, slots: number): Promise<void> {
    const closed = this.#closed.signal;
    const tries = new Tries();
    const { data, hasAnswer, outage } = this.#leases;
    // If a health check waits for the worker to become ready, get an answer from a node as fast as possible.
    const isAwaited = (data.systemd || data.health) && (!hasAnswer || outage);
    const longest = poll.max === 0 || isAwaited ? 0 : poll.suspects ? longestPoll : waitWithoutSuspects;
    // Wait only at the node that has answered last. The machine of another node may be dead, and a poll without a
    // wait notices that sooner.
    const wait = (node: string): number => (node === (this.#answeredBy ?? node) ? longest : 0);
    const body = (node: string): string => this.#body(poll, wait(node));
    const read = (text: string, _: string, otherKinds?: string, heldBy?: string) => {
      if (otherKinds) this.#nameOtherKinds(otherKinds.split(","));
      return { text, cells: this.#watch.add(JSON.parse(text) as LeasedJob[], poll.max), isAtLimit: heldBy === "limit" };
    };
    let jobs: ReturnType<typeof read> = { text: "[]", cells: undefined, isAtLimit: false };
    let took = 0;
    this.#open.add(tries);
    try {
      if (this.#settler.unsettled >= mostUnsettled) await this.#settler.fewerThan(mostUnsettled);
      closed.throwIfAborted();
      const headers: Record<string, string> = { "kelpie-slots": String(slots) }; // for operators
      if (data.definitions && data.kinds.length <= mostKinds) headers["kelpie-definitions"] = data.definitions;
      const call = { path: "/v1/lease", body, headers, wait, signal: this.#hangUp.signal, read };
      const began = performance.now();
      const answer = await this.#leases.post(call, tries);
      took = performance.now() - began;
      this.#answeredBy = answer === failed ? "" : tries.node;
      if (answer === failed) await tries.pause(closed, took);
      else jobs = answer;
    } catch (error) {
      if (!closed.aborted) this.#leases.refuse(error as ApiError);
    }
    this.#open.delete(tries);
    this.#leases.send({ type: "jobs", lane, took, ...jobs });
  }

  /** Logs once for each kind that its jobs wait without a handler here. It may be misspelt, or be another worker's. */
  #nameOtherKinds(kinds: string[]): void {
    for (const kind of kinds) {
      if (this.#otherKinds.has(kind) || this.#otherKinds.size === mostOtherKinds) continue;
      this.#otherKinds.add(kind);
      this.#leases.send({ type: "info", text: `jobs of kind ${kind} wait, and this worker has no handler for them` });
    }
  }

  /** Waits until no poll is open. */
  async idle(): Promise<void> {
    while (this.#open.size > 0) await sleep(20);
  }

  /** Begins no more requests. With `force`, it also aborts the open requests at once. */
  close(force: boolean): void {
    this.#closed.abort();
    for (const tries of this.#open) tries.deadline = 0;
    if (force) this.#hangUp.abort();
    else setTimeout(() => this.#hangUp.abort(), longestPoll + overdue);
  }

  #body({ queues, max, ahead, suspects }: Poll, wait: number): string {
    const { kinds, once, name, lease, durable } = this.#leases.data;
    return JSON.stringify({
      queues,
      kinds: kinds.length > mostKinds ? undefined : kinds,
      once: once.length > 0 ? once : undefined,
      max: Math.max(max + ahead, 1),
      ahead: ahead || undefined,
      wait: `${wait}ms`,
      lease: durationText("lease", lease),
      worker: name,
      durable: durable || undefined,
      suspects: suspects && undefined,
    });
  }
}
