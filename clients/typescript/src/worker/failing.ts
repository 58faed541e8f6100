// Finds a thread that keeps failing the jobs that the other threads of its kind complete. A thread that
// fails at once is always free, so it also gets most of a burst of bad jobs. Replacements are therefore rare
// unless another thread has completed a job that began after the failures did.

const leastRow = 3; // failed jobs in a row, before a thread is compared with the others
const minute = 60_000;
const mostPerMinute = 3; // replacements; each attempt of one job may break a thread
const suspicionEvery = 10 * minute; // so long after a replacement, the next needs a newer job that has completed
const keptJobs = 1000; // that a thread has failed

/** @internal What one thread has done. */
export class Standing {
  /** How many different jobs it has failed since it last completed one. */
  row = 0;
  /** When that row began. */
  failingSince = 0;
  /** When the last job that it completed began. */
  completedStart = 0;
  /** The ids of jobs, oldest first. */
  readonly failed = new Set<string>();
}

/** @internal Compares the threads of one kind. Its callers pass the time. */
export class Comparison {
  /** When a completion last ended a row of each length. */
  readonly #endedRows = new Map<number, number>();
  #replacedAt: number[] = [];

  countCompletion(thread: Standing, startedAt: number, now: number): void {
    if (thread.row > 0) this.#endedRows.set(thread.row, now);
    thread.row = 0;
    thread.completedStart = startedAt;
  }

  /** Returns whether the thread must be replaced. `all` includes it. */
  countFailure(thread: Standing, id: string, all: Standing[], now: number): boolean {
    if (thread.row === 0) thread.failingSince = now;
    if (thread.row === 0 || !thread.failed.has(id)) thread.row++;
    thread.failed.add(id);
    if (thread.failed.size > keptJobs) thread.failed.delete(thread.failed.values().next().value as string);
    if (thread.row < this.#limit(now) || !this.#mayReplace(thread, all, now)) return false;
    this.#replacedAt.push(now);
    return true;
  }

  /** Where many jobs are bad, healthy threads have long rows too. */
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
