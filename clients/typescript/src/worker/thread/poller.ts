import { durationText } from "../../duration.js";
import type { ApiError } from "../../errors.js";
import { failed, Tries } from "../../nodes.js";
import { type LeasedJob, maxLeases, type Poll } from "../protocol.js";
import type { Leases } from "./leases.js";
import type { Settler } from "./settler.js";

const usualWait = 5000; // a node that hangs delays jobs by this much and the request timeout
const waitWithoutSuspects = 1000; // the suspect of this worker may end meanwhile
const newFields = ["durable", "suspects", "once"]; // release 1.3 refuses all, and 1.4 the last
const askAgainAfter = 60_000; // the node may have been upgraded

/** Asks for jobs, one poll at a time. */
export class Poller {
  readonly #leases: Leases;
  readonly #settler: Settler;
  readonly #closed = new AbortController();
  readonly #refused = new Map<string, { fields: string[]; until: number }>(); // by node

  constructor(leases: Leases, settler: Settler) {
    this.#leases = leases;
    this.#settler = settler;
  }

  /** Always answers the main thread, which then counts its free slots again. */
  async poll(poll: Poll): Promise<void> {
    const mostUnsettled = this.#leases.data.concurrency + 2 * maxLeases;
    const { signal } = this.#closed;
    const tries = new Tries();
    const wait = poll.suspects ? usualWait : waitWithoutSuspects;
    const body = (node: string): string => this.#body(node, poll, wait);
    let text = "[]";
    try {
      if (this.#settler.unsettled >= mostUnsettled) await this.#settler.fewerThan(mostUnsettled);
      const answer = await this.#leases.post({ path: "/v1/lease", body, wait, signal, read: this.#read }, tries);
      if (answer === failed) await tries.pause(signal);
      else text = answer;
    } catch (error) {
      if (!signal.aborted && !this.#omitRefused(tries.node, error as ApiError)) this.#leases.refuse(error as ApiError);
    }
    this.#leases.send({ type: "jobs", text });
  }

  close(): void {
    this.#closed.abort();
  }

  readonly #read = (text: string): string => {
    const now = performance.now();
    for (const job of JSON.parse(text) as LeasedJob[]) this.#leases.add(job.lease, now);
    return text;
  };

  #body(node: string, { max, suspects }: Poll, wait: number): string {
    const { queues, kinds, once, name, lease, durable } = this.#leases.data;
    const body: Record<string, unknown> = {
      queues,
      kinds,
      once: once.length > 0 ? once : undefined,
      max,
      wait: `${wait}ms`,
      lease: durationText("lease", lease),
      worker: name,
      durable: durable || undefined,
      suspects: suspects && undefined,
    };
    for (const field of this.#omitted(node)) body[field] = undefined;
    return JSON.stringify(body);
  }

  #omitted(node: string): string[] {
    const refused = this.#refused.get(node);
    return refused && performance.now() < refused.until ? refused.fields : [];
  }

  /** Reports whether the node has refused a new field. Its next polls go without that field. */
  #omitRefused(node: string, { errors = [] }: ApiError): boolean {
    const known = this.#omitted(node);
    const fields = newFields.filter((f) => !known.includes(f) && errors.some((e) => e.location === `body.${f}`));
    if (fields.length === 0) return false;
    if (!this.#refused.has(node) && fields.includes("durable")) {
      this.#leases.send({ type: "warning", text: `${node} is of an earlier release: its leases end when it stops` });
    }
    if (!this.#refused.has(node) && fields.includes("once")) {
      const risk = "after a crash it repeats jobs with the default attempts, also if their definition has one attempt";
      this.#leases.send({ type: "warning", text: `${node} is of an earlier release: ${risk}` });
    }
    this.#refused.set(node, { fields: [...known, ...fields], until: performance.now() + askAgainAfter });
    return true;
  }
}
