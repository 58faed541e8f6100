// Runs the real code of an attempt with a clock that moves only while the handler waits.

import { setImmediate as nextTurn } from "node:timers/promises";
import type { Job } from "@kelpiehq/client/worker";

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
  /** The node gives no extra time. */
  isOldNode?: boolean;
}

interface Timer {
  at: number;
  fire(): void;
}

export class SimulatedJob {
  readonly saved = new SavedMemory();
  readonly warnings: string[] = [];
  /** The name and time of each save. */
  readonly saves: string[] = [];
  #now = 0;
  #renewedAt = 0;
  #deadline: Timer = { at: 0, fire() {} };
  #timers: Timer[] = [];

  readonly sleep = (time: number): Promise<void> =>
    new Promise((fire) => this.#timers.push({ at: this.#now + time, fire }));

  /** Returns "completed", "released", "waits for NAME", "stopped", or the error. */
  async attempt(handler: (job: Job) => unknown, events: Events = {}): Promise<string> {
    const { stopAt = Infinity, drainAt = Infinity, grace = 25, isOldNode = false } = events;
    const leased = { id: "a", kind: "simulated", attempt: 1, max_attempts: 3 };
    const job = new Attempt(leased, this.#io({ stopAt, drainAt, grace, isOldNode }));
    job.after = (time: number, fire: () => void) => {
      const untilStop = stopAt > this.#now ? stopAt + 1 - this.#now : Infinity;
      const timer = { at: this.#now + Math.min(time, untilStop), fire };
      this.#timers.push(timer);
      return () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      };
    };
    this.#now = 0;
    this.#renewedAt = 0;
    this.#deadline = { at: timeout, fire: () => job.stop("lost") };
    this.#timers = [this.#deadline];
    if (stopAt < Infinity) this.#timers.push({ at: stopAt + grace, fire: () => job.stop("shutdown") });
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

  #io({ stopAt, drainAt, grace, isOldNode }: Required<Events>): object {
    return {
      warn: (_: unknown, { text }: { text: string }) => this.warnings.push(text),
      timing: async () => {
        const age = this.#now;
        const graceLeft = grace - Math.max(age - stopAt, 0);
        return { age, timeout, renewedAt: this.#renewedAt, isLeaving: age >= stopAt, grace, graceLeft };
      },
      callSaved: async (_: unknown, write?: { name: string; text: string }) => {
        if (!write) return { stored: this.saved.read() };
        const isNew = this.saved.values.get(write.name) !== write.text;
        const answer = { refusal: this.saved.save(write), isNew, isNodeLeaving: this.#now >= drainAt };
        if (!answer.refusal) this.saves.push(`${write.name} ${this.#now}`);
        if (answer.refusal || !isNew || isOldNode || this.#now < timeout / 2) return answer;
        this.#renewedAt = this.#now;
        this.#deadline.at = this.#now + timeout;
        return { ...answer, renewedAt: Date.now() };
      },
    };
  }
}

function endOf(error: Error & { outcome?: string }): string {
  if (!error.outcome) return String(error);
  const { outcome, signal } = JSON.parse(`{${error.outcome}}`);
  return signal ? `waits for ${signal}` : outcome;
}
