// How a TestKelpie gives a handler many jobs.

import timers from "node:timers";
import type { Attempt } from "../worker/attempt.js";
import type { Handlers } from "../worker/handlers.js";
import { JobList, type Many } from "../worker/many.js";
import type { Outcome } from "../worker/protocol.js";
import type { Entry } from "./entry.js";

const { setImmediate } = timers; // before a user's test installs fake timers

/** @internal Starts its call when each of its attempts has joined or ended. */
export class TestList extends JobList {
  readonly #expected = new Set<Attempt>();

  constructor(many: Many) {
    super(many, () => {});
  }

  run(handlers: Handlers, job: Attempt): Promise<Outcome> {
    job.list = this;
    this.#expected.add(job);
    return handlers.run(job).finally(() => this.#arrive(job));
  }

  override join(job: Attempt): Promise<unknown> {
    this.#arrive(job);
    return super.join(job);
  }

  #arrive(job: Attempt): void {
    this.#expected.delete(job);
    if (this.#expected.size > 0) return;
    setImmediate(() => this.#expected.size === 0 && this.flush()); // more may start in this turn
  }
}

/** @internal Returns the jobs of the next call. An ordered group has one job in a call. */
export function nextCall(entries: Iterable<Entry>, { kind, size }: Many, isDue: (entry: Entry) => boolean): Entry[] {
  const call: Entry[] = [];
  const groups = new Set<string>();
  for (const entry of entries) {
    const { job, inFlow } = entry;
    const group = `${job.queue} ${job.fields.group}`;
    if (inFlow || job.kind !== kind || (job.fields.order && groups.has(group)) || !isDue(entry)) continue;
    if (job.fields.order) groups.add(group);
    if (call.push(entry) === size) break;
  }
  return call;
}
