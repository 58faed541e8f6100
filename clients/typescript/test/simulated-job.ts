// Runs the real code of an attempt with a clock that moves only while the handler waits.

import { setImmediate as nextTurn } from "node:timers/promises";
import type { ResumableJob } from "@kelpiehq/client/worker";

/** Loads a module that the package does not export. */
export const internal = (path: string) => import(new URL(`../dist/${path}.js`, import.meta.url).href);

const { Attempt } = await internal("worker/attempt");
const { runAs } = await internal("worker/current");
const { SavedMemory } = await internal("testing/saved");

export const timeout = 100;

/** The times count from the start of the attempt. */
export interface Events {
  stopAt?: number;
  drainAt?: number;
  grace?: number;
}

export class SimulatedJob {
  readonly saved = new SavedMemory();
  readonly warnings: string[] = [];
  #now = 0;
  #timers: { at: number; fire(): void }[] = [];

  readonly sleep = (time: number): Promise<void> =>
    new Promise((fire) => this.#timers.push({ at: this.#now + time, fire }));

  /** Returns "completed", "released", "waits for NAME", "stopped", or the error. */
  async attempt(handler: (job: ResumableJob) => unknown, events: Events = {}): Promise<string> {
    const { stopAt = Infinity, drainAt = Infinity, grace = 25 } = events;
    const job = new Attempt({ id: "a", kind: "simulated", max_attempts: 3 }, this.#io({ stopAt, drainAt, grace }));
    this.#now = 0;
    this.#timers = [{ at: Math.min(timeout, stopAt + grace), fire: () => job.stop("shutdown") }];
    let end: string | undefined;
    runAs(job, () => job.call(() => handler(job)))
      .then(() => "completed", endOf)
      .then((text: string) => {
        end = job.stopped ? "stopped" : text;
      });
    for (;;) {
      for (let turn = 0; turn < 4; turn++) await nextTurn();
      if (end) return end;
      const timer = this.#timers.sort((a, b) => a.at - b.at).shift();
      if (!timer) return "hangs";
      this.#now = timer.at;
      timer.fire();
    }
  }

  #io({ stopAt, drainAt, grace }: Required<Events>): object {
    return {
      warn: (_: unknown, { text }: { text: string }) => this.warnings.push(text),
      timing: async () => {
        const age = this.#now;
        return { age, timeout, isLeaving: age >= stopAt, graceLeft: grace - Math.max(age - stopAt, 0) };
      },
      callSaved: async (_: unknown, write?: { name: string; text: string }) => {
        if (!write) return { stored: this.saved.read() };
        const isNew = this.saved.values.get(write.name) !== write.text;
        return { refusal: this.saved.save(write), isNew, isNodeLeaving: this.#now >= drainAt };
      },
    };
  }
}

function endOf(error: Error & { outcome?: string }): string {
  if (!error.outcome) return String(error);
  const { outcome, signal } = JSON.parse(`{${error.outcome}}`);
  return signal ? `waits for ${signal}` : outcome;
}
