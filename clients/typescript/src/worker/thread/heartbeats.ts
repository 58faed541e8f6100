// A worker keeps its jobs only as long as it renews their leases. So at each heartbeat interval, the background
// thread sends all leases to a node, together with each job's new progress and log lines. The answer says which
// jobs were cancelled or taken away, and their handlers are then stopped.
//
// If no node has answered for as long as the option `lease` says, the handlers are stopped too, because other
// workers may have their jobs by now. The exception is an outage of Redis that a node has reported, since all
// leases restart when Redis is back.

import type { ApiError } from "../../errors.js";
import { takeBatch } from "../../json.js";
import { failed, Tries } from "../../nodes.js";
import type { StopReason } from "../job.js";
import { maxLeases, type Report } from "../protocol.js";
import { type Lease, type Leases, statuses } from "./leases.js";

const keptLines = 20;
// Wait a little longer than the request timeout. A node takes 3 s to say that Redis hangs, and that is also the
// default of the timeout.
const margin = 1.1;
const leavingHeader = { "kelpie-leaving": "true" };

interface Beat {
  lease: Lease;
  progress: Lease["progress"];
  log: string[] | undefined;
  text: string;
}

/** Sends the heartbeats of one worker. */
export class Heartbeats {
  readonly #leases: Leases;
  readonly #stop: (lease: Lease, reason: StopReason) => void;
  #round: Promise<unknown> | undefined; // the open requests; later ones wait, so log lines keep their order
  #due = false; // a heartbeat for all leases must follow the open requests
  #isLeaving = false;

  constructor(leases: Leases, stop: (lease: Lease, reason: StopReason) => void) {
    this.#leases = leases;
    this.#stop = stop;
  }

  report(serial: number, { progress, log }: Report): void {
    const lease = this.#leases.held.get(serial);
    if (!lease) return;
    if (progress) lease.progress = progress;
    if (log !== undefined) lease.log = [...(lease.log ?? []), log].slice(-keptLines);
  }

  /** Tells the nodes at once, and in each later heartbeat, that the worker takes no jobs, so that none waits for it. */
  setLeaving(isLeaving: boolean): void {
    this.#due ||= isLeaving && !this.#isLeaving;
    this.#isLeaving = isLeaving;
    this.#sendDue();
  }

  tick(): void {
    const { held, data, nodes } = this.#leases;
    const expired = performance.now() - data.lease;
    for (const lease of held.values()) {
      if (Math.max(lease.confirmedAt, nodes.redisAwayAt) < expired) this.#stop(lease, "unreachable");
    }
    this.#due = true;
    this.#sendDue();
  }

  #sendDue(): void {
    const { held } = this.#leases;
    if (!this.#due || this.#round) return;
    this.#due = false;
    if (held.size > 0) void this.#send([...held.values()]);
  }

  /** Sends the last log lines of jobs that have ended. A node refuses them after the result. */
  async flushLogs(leases: Lease[]): Promise<void> {
    await this.#round; // the open requests may carry some of the lines
    await this.#round; // and so may the heartbeat that was due meanwhile
    const rest = leases.filter((lease) => lease.log?.length);
    if (rest.length > 0) await this.#send(rest);
  }

  #send(leases: Lease[]): Promise<unknown> {
    const beats = leases.map((lease): Beat => {
      const { progress, log } = lease;
      lease.log &&= []; // stays defined, so that flushLogs waits for these lines
      const text = JSON.stringify({ lease: lease.text, progress, log: log?.length ? log : undefined });
      return { lease, progress, log, text };
    });
    const calls: Promise<void>[] = [];
    while (beats.length > 0) calls.push(this.#sendBatch(takeBatch(beats, maxLeases, (beat) => beat.text)));
    const round = Promise.all([this.#round, ...calls]).then(() => {
      if (this.#round !== round) return;
      this.#round = undefined;
      this.#sendDue();
    });
    this.#round = round;
    return round;
  }

  async #sendBatch(beats: Beat[]): Promise<void> {
    const { data, held } = this.#leases;
    const began = performance.now();
    const call = {
      path: "/v1/lease/heartbeat",
      body: `[${beats.map((beat) => beat.text).join(",")}]`,
      headers: this.#isLeaving ? leavingHeader : {},
      timeout: Math.min(data.connection.requestTimeout * margin, data.lease / 3), // leaves time for other nodes
      read: statuses(beats.length),
    };
    const answer = await this.#leases.post(call, new Tries()).catch((refusal: ApiError): typeof failed => {
      this.#leases.refuse(refusal);
      return failed;
    });
    for (const [i, { lease, progress, log }] of beats.entries()) {
      if (answer === failed) {
        if (log) lease.log = [...log, ...(lease.log ?? [])].slice(-keptLines);
        continue;
      }
      const status = answer[i]?.status;
      lease.confirmedAt = began;
      if (lease.progress === progress) lease.progress = undefined;
      if (status === "cancelled" || status === "lost") this.#stop(lease, status);
      if (status === "lost") held.delete(lease.cell.serial);
    }
  }
}
