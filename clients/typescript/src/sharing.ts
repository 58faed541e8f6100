// Lets concurrent calls of `enqueue` share one HTTP request.
//
// Suppose that 100 calls enqueue a job into one queue at the same moment. The first two send their own requests, so
// a lone caller never waits for others. The other 98 wait in the queue's *lane*. When a request ends, the waiting
// jobs are sent together, one job on each line, and each with its own idempotency key.
//
// That request is only the first try of each job. If it does not store a job, the caller goes on alone, so retries
// and errors are the same as without sharing. The exception is the answer 429, which means that the token has
// reached its rate limit. Then the jobs wait and stay together, because single requests would use the limit up.

import { takeBatch } from "./json.js";
import { type Call, failed, type Nodes, Tries } from "./nodes.js";

/**
 * A node's answer for one job. `duplicate`: another job has the unique key. `not_kept`: that job will keep no result.
 * `differs`: the idempotency key belongs to a job with other content. `stops_group`: the job is missing in its group,
 * so in a strict order no later job of that group may be sent.
 */
export interface Stored {
  id: string;
  duplicate?: boolean;
  not_kept?: boolean;
  differs?: boolean;
  error?: string;
  status?: number;
  queue_full?: boolean;
  stops_group?: boolean;
}

/** The enqueue of one job. */
export interface Single extends Call<Stored> {
  body: string;
  headers: Record<string, string>;
}

type Outcome = Stored | typeof failed;

interface Waiter {
  line: string;
  tries: Tries;
  /** Ends the wait. Without an outcome, the caller sends its job alone. */
  done(outcome?: Outcome): void;
}

/**
 * The enqueues that can share a request. They have the same trace context, because a request carries only one. They
 * also have the same queue, so that a slow queue delays no other queue.
 */
interface Lane {
  name: string;
  traceparent: string | undefined;
  requests: number;
  waiting: Waiter[];
  flushIsDue: boolean;
  /** After a 429, the lane sends nothing before this time of performance.now(). Otherwise it is 0. */
  heldUntil: number;
}

export const batchJobs = 1000;
export const jsonLines = { "content-type": "application/jsonl", accept: "application/jsonl" };
const mostRequests = 2;
const longestShared = 64 << 10; // a larger job would only delay the others
const longestHold = 1000; // a node asks for 1 s

/**
 * The real timers, so that fake timers in an application's tests do not stop its enqueues. A runtime without Node's
 * modules lacks them, but does not share requests either.
 */
const { setImmediate: soon, setTimeout: later } = globalThis.process?.getBuiltinModule?.("node:timers") ?? {};

export class Sharing {
  readonly #nodes: Nodes;
  readonly #isOn: () => boolean;
  readonly #lanes = new Map<string, Lane>();

  constructor(nodes: Nodes, isOn: () => boolean) {
    this.#nodes = nodes;
    this.#isOn = isOn;
  }

  /** Makes the first try of an enqueue, like `Nodes.round`, but in a shared request if the lane is busy. */
  async round(call: Single, tries: Tries): Promise<Outcome> {
    if (call.body.length > longestShared || call.signal?.aborted || !this.#isOn()) {
      return this.#nodes.round(call, tries);
    }
    const { traceparent } = call.headers;
    const name = `${call.path} ${traceparent}`;
    const lane = this.#lanes.get(name) ?? {
      name,
      traceparent,
      requests: 0,
      waiting: [],
      flushIsDue: false,
      heldUntil: 0,
    };
    this.#lanes.set(name, lane);
    for (;;) {
      const outcome = await this.#roundIn(lane, call, tries);
      const waitsWithLane = lane.heldUntil > 0 && lane.heldUntil < tries.deadline && !call.signal?.aborted;
      if (outcome !== failed || !waitsWithLane) return outcome;
    }
  }

  async #roundIn(lane: Lane, call: Single, tries: Tries): Promise<Outcome> {
    if (lane.heldUntil >= tries.deadline) return this.#nodes.round(call, tries);
    if (lane.flushIsDue || lane.requests >= mostRequests) {
      return (await join(lane, call, tries)) ?? this.#nodes.round(call, tries);
    }
    lane.requests++;
    let outcome: Outcome | undefined;
    try {
      outcome = await this.#nodes.round(call, tries);
      return outcome;
    } finally {
      this.#ended(lane, 1, outcome === failed && !call.signal?.aborted ? tries : undefined);
    }
  }

  /** Handles the end of a request that has carried so many jobs, and plans the lane's next request. */
  #ended(lane: Lane, jobs: number, failure: Tries | undefined): void {
    lane.requests--;
    if (failure && isOverLimit(failure) && jobs + lane.waiting.length > 1) this.#hold(lane, failure);
    // After another failure, let the waiting jobs go alone, so that they do not wait through one timeout after
    // another.
    else if (failure && !lane.heldUntil) release(lane);
    if (lane.flushIsDue) return;
    // Callers often enqueue again at once, so the next request waits for them.
    lane.flushIsDue = jobs > 1 || lane.waiting.length > 0;
    if (lane.flushIsDue) soon(() => this.#flush(lane));
    else if (lane.requests === 0) this.#lanes.delete(lane.name);
  }

  /** Pauses the lane after a 429. The waiting jobs count as refused too, and join again if their deadline allows. */
  #hold(lane: Lane, refused: Tries): void {
    if (lane.heldUntil) return;
    lane.heldUntil = performance.now() + refused.retryAfter;
    lane.flushIsDue = true;
    later(() => {
      lane.heldUntil = 0;
      this.#flush(lane, Math.min(lane.requests + 1, mostRequests));
    }, refused.retryAfter);
    for (const { tries, done } of lane.waiting.splice(0)) {
      tries.adopt(refused);
      done(failed);
    }
  }

  #flush(lane: Lane, requests = mostRequests): void {
    if (lane.heldUntil) return;
    lane.flushIsDue = false;
    if (!this.#isOn()) release(lane);
    while (lane.waiting.length > 0 && lane.requests < requests) {
      // Split the jobs over two requests, so that the node works on one half while this process works on the other.
      const share = Math.ceil(lane.waiting.length / (requests - lane.requests));
      const batch = takeBatch(lane.waiting, Math.min(share, batchJobs), (waiter) => waiter.line);
      lane.requests++;
      void this.#send(lane, batch);
    }
    if (lane.requests === 0) this.#lanes.delete(lane.name);
  }

  async #send(lane: Lane, batch: Waiter[]): Promise<void> {
    const { traceparent } = lane;
    const call = {
      method: "POST",
      path: "/v1/jobs",
      body: batch.map((waiter) => waiter.line).join(""),
      headers: { ...jsonLines, ...(traceparent && { traceparent }) },
      read: (text: string) => readLines(text, batch.length),
    };
    const shared = new Tries();
    shared.deadline = Math.min(...batch.map(({ tries }) => tries.deadline));
    const lines = await this.#nodes.round(call, shared).catch((): Stored[] => []); // each caller gets its own refusal
    // A gateway may refuse only this route. So after a failure without Retry-After, the jobs go alone at once.
    const mustPause = lines === failed && (shared.retryAfter > 0 || performance.now() >= shared.deadline);
    for (const [i, { tries, done }] of batch.entries()) {
      const line = lines === failed ? undefined : lines[i];
      const { status = 0 } = line ?? {};
      tries.adopt(shared);
      tries.uncertain ||= shared.uncertain || (status >= 500 && status !== 503);
      if (line && !line.error) done(line);
      else done(mustPause ? failed : undefined);
    }
    this.#ended(lane, batch.length, lines === failed ? shared : undefined);
  }
}

/** Puts a job into the lane, and waits for its outcome. An abort ends the wait, and withdraws an unsent job. */
function join(lane: Lane, { body, headers, signal }: Single, tries: Tries): Promise<Outcome | undefined> {
  return new Promise((resolve) => {
    const abort = (): void => {
      lane.waiting = lane.waiting.filter((other) => other.done !== done);
      resolve(failed);
    };
    const done = (outcome?: Outcome): void => {
      signal?.removeEventListener("abort", abort);
      resolve(outcome);
    };
    signal?.addEventListener("abort", abort, { once: true });
    const line = `${body.slice(0, -1)},"idempotency_key":${JSON.stringify(headers["idempotency-key"])}}\n`;
    lane.waiting.push({ line, tries, done });
  });
}

function isOverLimit({ problem, retryAfter }: Tries): boolean {
  return problem?.type === "/problems/too-many-requests" && retryAfter > 0 && retryAfter <= longestHold;
}

function release(lane: Lane): void {
  for (const waiter of lane.waiting.splice(0)) waiter.done();
}

/** Parses the answer for many jobs. It throws if the answer is cut or reports an error, so that they are sent again. */
export function readLines(text: string, jobs: number): Stored[] {
  const lines = text.trimEnd().split("\n");
  const totals: { stored?: number; error?: string } = JSON.parse(lines.pop() as string);
  if (totals.error) throw new Error(totals.error);
  if (totals.stored === undefined || lines.length !== jobs) throw new Error("the answer is cut");
  return lines.map((line) => JSON.parse(line));
}
