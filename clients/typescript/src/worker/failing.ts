// Finds a handler's thread that keeps failing jobs that the other threads of the same kind complete.
//
// A thread can break without crashing, for example if a connection that its module keeps has gone bad. It then
// fails each job at once, so it is always free and gets most of the new jobs. But a healthy thread that meets a
// burst of bad jobs looks just the same.
//
// So a thread is compared with the others after a *row* of failures: it has failed at least 3 different jobs
// without completing one. The thread is replaced if another thread has completed a job that began after the row
// did, but at most 3 threads are replaced in a minute. Without that evidence, it is replaced only if at least half
// of the threads have no row of failures, and no thread was replaced in the last 10 minutes.

const leastRow = 3; // failed jobs in a row, before a thread is compared with the others
const minute = 60_000;
const mostPerMinute = 3; // the most replacements in a minute; each attempt of one job may break another thread
const suspicionEvery = 10 * minute; // the time after a replacement in which the next one needs evidence
const keptJobs = 1000; // how many ids of failed jobs are remembered for each thread

/** @internal The recent successes and failures of one thread. */
export class Standing {
  /** How many different jobs it has failed since it last completed one. */
  row = 0;
  /** When that row began. */
  failingSince = 0;
  /** When the last job that the thread has completed was started. */
  completedStart = 0;
  /** The ids of the jobs that the thread has failed, oldest first. */
  readonly failed = new Set<string>();
}

/** @internal Compares the threads of one kind. Its callers pass the time. */
export class Comparison {
  /** For each length of a row of failures: when such a row last ended with a completed job. */
  readonly #endedRows = new Map<number, number>();
  #replacedAt: number[] = [];

  countCompletion(thread: Standing, startedAt: number, now: number): void {
    if (thread.row > 0) this.#endedRows.set(thread.row, now);
    thread.row = 0;
    thread.completedStart = startedAt;
  }

  /** Counts a failed job, and returns whether the thread must be replaced. `all` includes that thread. */
  countFailure(thread: Standing, id: string, all: Standing[], now: number): boolean {
    if (thread.row === 0) thread.failingSince = now;
    if (thread.row === 0 || !thread.failed.has(id)) thread.row++;
    thread.failed.add(id);
    if (thread.failed.size > keptJobs) thread.failed.delete(thread.failed.values().next().value as string);
    if (thread.row < this.#limit(now) || !this.#mayReplace(thread, all, now)) return false;
    this.#replacedAt.push(now);
    return true;
  }

  /**
   * Returns how many failures in a row make a thread suspicious. Where many jobs are bad, healthy threads have long
   * rows too. If a thread has completed a job after 4 failures within the last minute, the limit is 3 + 2 * 4 = 11.
   */
  #limit(now: number): number {
    for (const [length, at] of this.#endedRows) if (now - at > minute) this.#endedRows.delete(length);
    return leastRow + 2 * Math.max(0, ...this.#endedRows.keys());
  }

  #mayReplace({ failingSince }: Standing, all: Standing[], now: number): boolean {
    this.#replacedAt = this.#replacedAt.filter((at) => now - at < suspicionEvery);
    const better = all.filter(({ row }) => row === 0);
    if (better.some(({ completedStart }) => completedStart > failingSince)) {
      return this.#replacedAt.filter((at) => now - at < minute).length < mostPerMinute;
    }
    return this.#replacedAt.length === 0 && better.length >= all.length / 2;
  }
}
