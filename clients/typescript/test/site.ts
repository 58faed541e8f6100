import { once } from "node:events";
import type { TestContext } from "node:test";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { type Job, Worker, type WorkerOptions } from "@kelpiehq/client/worker";
import { type Exchange, Inbox, serve } from "./fake-node.js";

export interface Entry {
  lease: string;
  [field: string]: unknown;
}

/** A handler that has started, and returns or throws when the test says so. */
export interface Started {
  job: Job;
  resolve(result?: unknown): void;
  reject(error: unknown): void;
}

const work = defineJob<unknown>("work", { queue: "q", keepResult: true });

export function leased(lease: string, more?: object): object {
  return { id: lease, queue: "q", kind: "work", attempt: 1, max_attempts: 3, fence: 1, lease, ...more };
}

/** The fields of a job with this timeout and one attempt. */
export function timeout(ms: number): object {
  return { max_attempts: 1, options: { timeout: `${ms}ms` } };
}

export function statuses(call: Exchange, status: string): void {
  call.reply(
    status === "lost" ? 409 : 200,
    call.json<Entry[]>().map(({ lease }) => ({ lease, status })),
  );
}

export async function stopOf({ job }: Started): Promise<string> {
  if (!job.signal.aborted) await once(job.signal, "abort");
  return job.signal.reason.reason;
}

/** A node that leaves its polls to the test. */
export class LeaseNode {
  readonly polls = new Inbox<Exchange>();
  readonly beats = new Inbox<Entry>();
  readonly settled = new Inbox<Entry>();
  readonly saves = new Inbox<Exchange>();
  /** The jobs of `deliver` by their leases. */
  readonly mustStart = new Map<string, object>();
  onPoll = this.polls.put;
  onBeat = (call: Exchange): void => statuses(call, "ok");
  onSettle = (call: Exchange): void => this.accept(call);

  listen(t: TestContext): Promise<string[]> {
    return serve(t, 1, (call) => this.#receive(call));
  }

  /** Answers the next poll, and returns its body. */
  async lease(...jobs: object[]): Promise<Record<string, unknown>> {
    const poll = await this.polls.take();
    poll.reply(200, jobs);
    return poll.json();
  }

  /** Like `lease`, for jobs that must start. On a slow machine the worker gives them back, and gets them again. */
  deliver(...jobs: object[]): Promise<Record<string, unknown>> {
    for (const job of jobs) this.mustStart.set((job as Entry).lease, job);
    return this.lease(...jobs);
  }

  /** From now on each poll gets no job. */
  endPolls(): void {
    this.mustStart.clear();
    this.onPoll = (poll) => void setTimeout(() => poll.reply(200, []), 10);
    this.polls.items.splice(0).forEach(this.onPoll);
  }

  accept(call: Exchange): void {
    const again: object[] = [];
    for (const entry of call.json<Entry[]>()) {
      const job = entry.outcome === "released" && this.mustStart.get(entry.lease);
      if (job) again.unshift(job);
      else this.settled.put(entry);
    }
    if (again.length > 0) void this.lease(...again);
    statuses(call, "ok");
  }

  #receive(call: Exchange): void {
    if (call.request.url === "/v1/lease") this.onPoll(call);
    else if (call.request.url === "/v1/lease/settle") this.onSettle(call);
    else if (call.request.url === "/v1/lease/saved") this.saves.put(call);
    else {
      call.json<Entry[]>().forEach(this.beats.put);
      this.onBeat(call);
    }
  }
}

/** Such a node with a worker in this process. */
export class Site extends LeaseNode {
  readonly started = new Inbox<Started>();
  readonly logged = new Inbox<string>();
  worker!: Worker;
  running!: Promise<void>;

  static async start(t: TestContext, options?: WorkerOptions, prepare?: (worker: Worker) => unknown): Promise<Site> {
    const site = new Site();
    t.after(() => site.close(true));
    const url = await site.listen(t);
    const logger = { info: () => {}, warn: () => {}, error: site.logged.put };
    const concurrency = options?.queues ? undefined : 2;
    const settings = { concurrency, lease: "1h", heartbeat: 5, manageProcess: false, logger, ...options };
    site.worker = new Worker(new Kelpie({ url, requestTimeout: "1m" }), settings).handle(
      work,
      (_, job) => new Promise((resolve, reject) => site.started.put({ job, resolve, reject })),
    );
    prepare?.(site.worker);
    site.running = site.worker.run();
    return site;
  }

  close(force = false): Promise<void> {
    this.endPolls();
    return this.worker.close({ force });
  }
}
