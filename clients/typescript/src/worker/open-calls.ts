import { AsyncLocalStorage } from "node:async_hooks";
import timers from "node:timers/promises";
import type { Attempt } from "./attempt.js";
import { currentJob } from "./current.js";

const { setImmediate: nextTurn, setTimeout: pause } = timers; // before a user's test installs fake timers
const insideOnce = new AsyncLocalStorage<Attempt>();

/** @internal The calls of once and waitFor that must end before their attempt does. A stop ends each wait for them. */
export class OpenCalls {
  /** The name of each once, from its call until it returns. */
  readonly onces = new Set<string>();
  /** Each once from the start of its function until its result is saved, with the attempt's age at that start. */
  readonly running = new Map<string, number>();
  /** One entry for each wait that is about to end the attempt. */
  readonly waits = new Set<{ name: string }>();
  readonly #job: Attempt;
  readonly #waiters: (() => void)[] = [];

  constructor(job: Attempt) {
    this.#job = job;
  }

  /**
   * Says whether a running function may be waiting for the caller. Pools and emitters call back in the context
   * of another once, of another job, or of none. So only the handler's own context counts as outside.
   */
  get isNested(): boolean {
    return this.running.size > 0 && (insideOnce.getStore() === this.#job || currentJob.getStore() !== this.#job);
  }

  /** Calls the function of a once. */
  enter(f: () => unknown): unknown {
    return insideOnce.run(this.#job, f);
  }

  /** Keeps an entry in one of the sets during some work. */
  async during<Entry, T>(set: Set<Entry>, entry: Entry, work: () => Promise<T>): Promise<T> {
    set.add(entry);
    try {
      return await work();
    } finally {
      set.delete(entry);
      this.wake();
    }
  }

  /** Counts a once as running during some work. */
  async run<T>(name: string, age: number, work: () => Promise<T>): Promise<T> {
    this.running.set(name, age);
    try {
      return await work();
    } finally {
      this.running.delete(name);
      this.wake();
    }
  }

  wake(): void {
    for (const waiter of this.#waiters.splice(0)) waiter();
  }

  /** Waits until a call ends or the job is stopped, at most for so many milliseconds. */
  nextChange(limit: number | undefined): Promise<void> {
    return new Promise((resolve) => {
      const cancel = limit === undefined ? undefined : this.#job.after(limit, () => this.wake());
      this.#waiters.push(() => {
        cancel?.();
        resolve();
      });
    });
  }

  /** A chain gets one turn of the event loop to call its next once. */
  async staysIdle(): Promise<boolean> {
    await nextTurn();
    return this.onces.size === 0;
  }

  /** The limit is in milliseconds. */
  async allEnded(limit: number | undefined): Promise<void> {
    const ended = this.#until(() => this.onces.size + this.waits.size === 0);
    if (limit === undefined) return ended;
    const timer = new AbortController();
    await Promise.race([ended, pause(limit, undefined, { signal: timer.signal })]);
    timer.abort();
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone() && !this.#job.stopped) await this.nextChange(undefined);
  }
}
