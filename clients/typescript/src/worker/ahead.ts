// All times are milliseconds. A job that has waited for 100 goes back, so the upper bounds stay below that.
const leastReach = 20; // of the work that a worker holds beyond its slots
const mostReach = 50;
const pollsInReach = 4; // the next poll begins when half is left, and may wait behind another write
const longestJob = 70;
const pollsInLongestJob = 10; // a longer job loses under a tenth by waiting for a poll
const pollTimeStep = 0.5; // the most that one poll adds to the estimate
const mostAhead = 200;
const unknownTime = 100; // so about a dozen short jobs must end before the worker asks ahead
const recovery = 0.05; // of the limit, for each job

/** Says how many jobs should wait for a slot, so that a worker with short jobs does not wait for the network. */
export class Ahead {
  #mean = unknownTime; // of a handler
  #limit = mostAhead; // handlers that compute take turns, so more slots do not make them faster
  #pollTime = 0;
  #hasMissed = false; // since the last job has ended

  /** Notes how long a job has had its slot. */
  ran(ms: number): void {
    this.#mean += (ms - this.#mean) / 8;
    this.#limit = Math.min(this.#limit + recovery, mostAhead);
    this.#hasMissed = false;
  }

  /** Notes the time of a poll that has got all it asked for. It may have waited for jobs, so a long time counts little. */
  polled(ms: number): void {
    this.#pollTime = Math.min(ms, this.#pollTime + pollTimeStep);
  }

  /** Notes that jobs have waited in vain. One slow handler counts once, even if it holds up several answers. */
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
