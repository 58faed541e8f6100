// The state that the parts of the background thread share for one worker. A *lease* is the right to run one attempt
// of a job. The class Watch adds a lease when a poll brings its job, heartbeats renew it, and it is removed when a
// node has its outcome or has taken the job away. Polls, heartbeats and outcomes are all sent through `post`, which
// notes whether the nodes can be reached.

import type { ApiError } from "../../errors.js";
import { type Call, failed, type Nodes, type Tries } from "../../nodes.js";
import type { Cell } from "../cell.js";
import type { Terms } from "../outcome.js";
import type { FromThread, Report, ThreadData } from "../protocol.js";

/** A job that this worker holds, from the answer to its poll until it is settled or lost. */
export interface Lease extends Terms {
  /** The lease as the node has issued it. Each request about the job must quote it. */
  readonly text: string;
  readonly id: string;
  readonly kind: string;
  readonly fence: number;
  readonly cell: Cell;
  readonly timeout: number;
  /** When the job is given back if it has not started. */
  readonly startBy: number;
  /** When its timeout began: when this thread first saw it running, or when a save restarted the timeout. */
  startedAt: number | undefined;
  /** Where its handler blocks the main thread. */
  place: string | undefined;
  /** When the last request began that a node has answered for this lease, by performance.now(). */
  confirmedAt: number;
  /** The main thread was told to stop the handler. */
  stopped: boolean;
  /** The job's outcome is decided. */
  ended: boolean;
  /** For `handleMany`: the id of the handler's call, which the job shares with other jobs. */
  call: string | undefined;
  /** The progress and the log lines that no node has confirmed yet. */
  progress: Report["progress"];
  log: string[] | undefined;
}

/** An entry in the answer to heartbeats and results. */
export interface Status {
  status: "ok" | "cancelled" | "lost";
}

const warnEvery = 30_000;

/** The leases of one worker, and its connections to the nodes and to the main thread. */
export class Leases {
  /** The leases of this worker, by the serial numbers of their jobs. */
  readonly held = new Map<number, Lease>();
  /** True once a node has answered a request. */
  hasAnswer = false;
  /** Why the last request got no answer. */
  outage: string | undefined;
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(
    readonly data: ThreadData,
    readonly nodes: Nodes,
  ) {}

  send(message: FromThread): void {
    this.data.port.postMessage(message);
  }

  /**
   * Sends a request to each node at most once, and returns `failed` if none answers. It throws if a node rejects
   * the request. A rejected token counts only if all nodes reject it.
   */
  async post<T>(call: Omit<Call<T>, "method">, tries: Tries): Promise<T | typeof failed> {
    const answer = await this.nodes.round({ method: "POST", askAll: true, ...call }, tries);
    if (answer !== failed) {
      this.hasAnswer = true;
      this.outage = undefined;
    }
    if (answer !== failed || call.signal?.aborted) return answer;
    this.outage = `no node is available: ${tries.describe()}`;
    const now = performance.now();
    if (now - this.#warnedAt > warnEvery) {
      this.#warnedAt = now;
      this.send({ type: "warning", text: `no node is available; the worker keeps trying: ${tries.describe()}` });
    }
    return failed;
  }

  /** Tells the main thread that the nodes refuse this worker, which then drains and ends. */
  refuse({ status, type, detail, message }: ApiError): void {
    this.send({ type: "refused", problem: { status, type, detail }, text: message });
  }
}

/** Returns a parser for the answer to a request with so many leases. */
export function statuses(count: number): (text: string) => Status[] {
  return (text) => {
    const all: Status[] = JSON.parse(text);
    if (all.length !== count) throw new Error("the answer lacks leases");
    return all;
  };
}
