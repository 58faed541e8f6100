// Tracks the unfinished calls of `once` and `waitFor` of one attempt, so that its run does not end too early.
//
// For example, a handler awaits `Promise.all([job.once("ask", sendMail), job.waitFor("answer", "1d")])`. If the
// wait ended the run immediately, the result of `sendMail` would not be saved, and the next run would send the
// mail again. So `waitFor` uses this class to sleep until the `once` has ended.

import { AsyncLocalStorage } from "node:async_hooks";
import timers from "node:timers/promises";
import type { Attempt } from "./attempt.js";
import { currentJob } from "./current.js";

const { setImmediate: nextTurn, setTimeout: pause } = timers; // before a user's test installs fake timers
/** Contains the attempt while code runs in the async context of the function of a `once`. */
const insideOnce = new AsyncLocalStorage<Attempt>();

/**
 * @internal The calls that must end before their attempt does. Stopping the handler wakes everything that waits for
 * them.
 */
export class OpenCalls {
  /** The names of the calls of `once` that have begun and not yet returned. */
  readonly onces = new Set<string>();
  /**
   * Maps the name of each `once` whose function has started to the attempt's age at that start, oldest first. An
   * entry stays until the result is saved or the function has thrown.
   */
  readonly running = new Map<string, number>();
  /** One entry for each `waitFor` that will end the run as soon as the calls of `once` have ended. */
  readonly waits = new Set<{ name: string }>();
  readonly #job: Attempt;
  readonly #waiters: (() => void)[] = [];

  constructor(job: Attempt) {
    this.#job = job;
  }

  /**
   * Reports whether the caller may be inside the function of a running `once`. Such a caller must not wait for that
   * function, because the function may be waiting for the caller.
   *
   * Pools and emitters can call back in the async context of another `once`, of another job, or of no job. So a
   * caller counts as outside only if it has this handler's own context.
   */
  get isNested(): boolean {
    if (this.running.size === 0) return false;
    const isInsideOnce = insideOnce.getStore() === this.#job;
    const hasForeignContext = currentJob.getStore() !== this.#job;
    return isInsideOnce || hasForeignContext;
  }

  /** Calls the function of a `once` in an async context by which `isNested` recognizes the calls inside it. */
  enter(f: () => unknown): unknown {
    return insideOnce.run(this.#job, f);
  }

  /** Keeps an entry in `onces` or `waits` while `work` runs, and then wakes the waiting calls. */
  async during<Entry, T>(set: Set<Entry>, entry: Entry, work: () => Promise<T>): Promise<T> {
    set.add(entry);
    try {
      return await work();
    } finally {
      set.delete(entry);
      this.wake();
    }
  }

  /** Lists a `once` in `running` while `work` runs, and then wakes the waiting calls. */
  async run<T>(name: string, age: number, work: () => Promise<T>): Promise<T> {
    this.running.set(name, age);
    try {
      return await work();
    } finally {
      this.running.delete(name);
      this.wake();
    }
  }

  /** Resolves all pending promises of `nextChange`. Their callers then check their conditions again. */
  wake(): void {
    for (const waiter of this.#waiters.splice(0)) waiter();
  }

  /** Waits until a call ends or the handler is stopped, for at most `limit` milliseconds if that is given. */
  nextChange(limit: number | undefined): Promise<void> {
    return new Promise((resolve) => {
      const cancel = limit === undefined ? undefined : this.#job.after(limit, () => this.wake());
      this.#waiters.push(() => {
        cancel?.();
        resolve();
      });
    });
  }

  /**
   * Reports whether no `once` is unfinished after one more turn of the event loop. In
   * `await once(a); await once(b)` none is unfinished for a moment between the two calls, and the run should not
   * end in that gap.
   */
  async staysIdle(): Promise<boolean> {
    await nextTurn();
    return this.onces.size === 0;
  }

  /**
   * Waits until all calls have ended or the handler is stopped, for at most `limit` milliseconds if that is given.
   */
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
