// Runs a handler of many jobs in a TestKelpie.
//
// A worker collects jobs until a timer fires, but a test should neither wait nor depend on timing. For example,
// with three due jobs and `size: 100`, `drain` starts the three attempts, and the call starts as soon as all three
// have passed their schema and middleware.

import timers from "node:timers";
import type { Attempt } from "../worker/attempt.js";
import type { Handlers } from "../worker/handlers.js";
import { JobList, type Many } from "../worker/many.js";
import type { Outcome } from "../worker/protocol.js";
import type { Entry } from "./entry.js";

const { setImmediate } = timers; // before a user's test installs fake timers

/**
 * @internal A JobList that starts its call as soon as each of its attempts has joined or has ended without joining.
 */
export class TestList extends JobList {
  readonly #expected = new Set<Attempt>();

  constructor(many: Many) {
    super(many, () => {});
  }

  /** Runs an attempt, and makes the call wait for that attempt. */
  run(handlers: Handlers, job: Attempt): Promise<Outcome> {
    job.list = this;
    this.#expected.add(job);
    return handlers.run(job).finally(() => this.#arrive(job));
  }

  override join(job: Attempt): Promise<unknown> {
    this.#arrive(job);
    return super.join(job);
  }

  /** Records that an attempt has joined or ended, and starts the call if no other attempt is expected. */
  #arrive(job: Attempt): void {
    this.#expected.delete(job);
    if (this.#expected.size > 0) return;
    // wait, because more attempts may start in this turn of the event loop
    setImmediate(() => this.#expected.size === 0 && this.flush());
  }
}

/**
 * @internal Returns the due jobs for the next call, up to `size`. It skips the jobs of flows, and takes only one
 * job of each ordered group, because such jobs must run one at a time.
 */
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
