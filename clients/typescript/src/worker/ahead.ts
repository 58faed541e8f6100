const reach = 20; // milliseconds of work that a worker holds beyond its slots
const mostAhead = 200;
const unknownTime = 100; // so about a dozen short jobs must end before the worker asks ahead
const recovery = 0.05; // of the limit, for each job

/** Says how many jobs should wait for a slot, so that a worker with short jobs does not wait for the network. */
export class Ahead {
  #mean = unknownTime; // of a handler
  #limit = mostAhead; // handlers that compute take turns, so more slots do not make them faster
  #hasMissed = false; // since the last job has ended

  /** Notes how long a job has had its slot. */
  ran(ms: number): void {
    this.#mean += (ms - this.#mean) / 8;
    this.#limit = Math.min(this.#limit + recovery, mostAhead);
    this.#hasMissed = false;
  }

  /** Notes that jobs have waited in vain. One slow handler counts once, even if it holds up several answers. */
  missed(concurrency: number): void {
    if (this.#hasMissed) return;
    this.#hasMissed = true;
    this.#limit = (this.wanted(concurrency) || this.#limit) / 2;
    this.#mean = Math.max(this.#mean, unknownTime);
  }

  wanted(concurrency: number): number {
    return this.#mean > reach ? 0 : Math.floor(Math.min((concurrency * reach) / this.#mean, this.#limit));
  }
}
