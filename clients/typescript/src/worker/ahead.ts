// Decides how many jobs a worker prefetches, so that its slots do not idle while it polls a node for more.
//
// Suppose that a worker has 8 slots, its jobs take 2 ms, and a poll takes 1 ms. It should then hold 20 ms of work
// in reserve, which is 80 jobs. That time is called the *reach*. It grows to 50 ms if polls are slow. Longer jobs
// are not prefetched, here from 20 ms on, because they gain little from it.
//
// All times are in milliseconds. A prefetched job that has waited for 100 ms is given back, so the upper bounds
// stay below that.

const leastReach = 20;
const mostReach = 50;
// The reach lasts this many polls, because the next poll begins only when half of the reserve is left, and may then
// wait behind another write.
const pollsInReach = 4;
const longestJob = 70; // jobs that take longer are not prefetched, however slow the polls are
const pollsInLongestJob = 10; // a job that takes longer loses under a tenth of its time to a poll
const pollTimeStep = 0.5; // the most by which one poll raises the estimated time of a poll
const mostAhead = 200; // the most jobs to prefetch
const unknownTime = 100; // assumed for a job at first, so about a dozen short jobs must end before any prefetch
const recovery = 0.05; // how much the limit rises again with each job that ends

/** Estimates from the times of recent jobs and polls how many jobs to prefetch. */
export class Ahead {
  #mean = unknownTime; // the average time of a handler
  #limit = mostAhead; // lowered by `missed`, since handlers that compute get no faster with more slots
  #pollTime = 0;
  #hasMissed = false; // true if `missed` was called since the last job ended

  /** Notes how long a job has had its slot. */
  ran(ms: number): void {
    this.#mean += (ms - this.#mean) / 8;
    this.#limit = Math.min(this.#limit + recovery, mostAhead);
    this.#hasMissed = false;
  }

  /**
   * Notes the duration of a poll that has returned as many jobs as it asked for. Such a poll may still have waited for
   * jobs, so the estimate falls at once, but rises slowly.
   */
  polled(ms: number): void {
    this.#pollTime = Math.min(ms, this.#pollTime + pollTimeStep);
  }

  /**
   * Notes that prefetched jobs were given back without starting, and halves the limit. One slow handler counts once,
   * even if it holds up the jobs of several polls.
   */
  missed(concurrency: number): void {
    if (this.#hasMissed) return;
    this.#hasMissed = true;
    this.#limit = (this.wanted(concurrency) || this.#limit) / 2;
    this.#mean = Math.max(this.#mean, unknownTime);
  }

  wanted(concurrency: number): number {
    if (this.#mean > within(pollsInLongestJob * this.#pollTime, leastReach, longestJob)) return 0;
    const reach = within(pollsInReach * this.#pollTime, leastReach, mostReach);
    return Math.floor(within((concurrency * reach) / this.#mean, 1, this.#limit));
  }
}

function within(value: number, least: number, most: number): number {
  return Math.min(Math.max(value, least), most);
}
