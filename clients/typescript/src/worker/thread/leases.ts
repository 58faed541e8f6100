import type { ApiError } from "../../errors.js";
import { type Call, failed, type Nodes, type Tries } from "../../nodes.js";
import type { Cell } from "../cell.js";
import type { Terms } from "../outcome.js";
import type { FromThread, Report, ThreadData } from "../protocol.js";

/** A job that this worker holds, from the answer to its poll until it is settled or lost. */
export interface Lease extends Terms {
  readonly text: string;
  readonly id: string;
  readonly kind: string;
  readonly fence: number;
  readonly cell: Cell;
  readonly timeout: number;
  /** Until when it may wait for its start. */
  readonly startBy: number;
  /** When the thread first saw it running, or a save has started its timeout again. */
  startedAt: number | undefined;
  /** Where its handler blocks the main thread. */
  place: string | undefined;
  /** When the last request began that a node has answered for this lease, by performance.now(). */
  confirmedAt: number;
  /** The main thread was told to stop the handler. */
  stopped: boolean;
  /** It has its outcome. */
  ended: boolean;
  /** The id of the call that it shares with other jobs. */
  call: string | undefined;
  /** What no node has confirmed yet. */
  progress: Report["progress"];
  log: string[] | undefined;
}

/** An entry in the answer to heartbeats and results. */
export interface Status {
  status: "ok" | "cancelled" | "lost";
}

const warnEvery = 30_000;

/** The leases of a worker, and what polls, heartbeats and results share. */
export class Leases {
  /** By the serial numbers of their cells. */
  readonly held = new Map<number, Lease>();
  /** A node has answered a call. */
  hasAnswer = false;
  /** Why the last call got no answer. */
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

  /** Makes the worker drain and end. */
  refuse({ status, type, detail, message }: ApiError): void {
    this.send({ type: "refused", problem: { status, type, detail }, text: message });
  }
}

/** Reads the answer to a call with so many leases. */
export function statuses(count: number): (text: string) => Status[] {
  return (text) => {
    const all: Status[] = JSON.parse(text);
    if (all.length !== count) throw new Error("the answer lacks leases");
    return all;
  };
}
