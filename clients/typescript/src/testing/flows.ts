// Runs flows (workflows of several steps) in a TestKelpie with the option `flows`.
//
// A TestKelpie keeps ordinary jobs in memory, but it does not imitate the rules for which step starts when. So
// flows are started on a real test server (server.ts). A drain leases each job of a flow from that server, runs it
// in memory with all its attempts, and then reports one final outcome. A job that must wait, as for a signal, is
// snoozed on the server meanwhile.
//
// The server starts the next step a moment after a job has ended. So the hard part is to know when a drain is done:
// `#findBusy` tells a flow that is about to move on from a flow that waits for the test.

import { ApiError, KelpieError } from "../errors.js";
import { FlowHandle, type FlowInfo, listFlows, type StepInfo } from "../flow.js";
import type { Api, JobState } from "../handle.js";
import { parseJson } from "../json.js";
import { Nodes } from "../nodes.js";
import { inputsFrom } from "../worker/flow-io.js";
import type { LeasedJob } from "../worker/protocol.js";
import type { Stored } from "../worker/saved.js";
import type { Drain } from "./memory.js";
import type { RecordedJob } from "./recorded.js";
import { Server } from "./server.js";

/** An unfinished job of a running step. It has no `state` if it is not in its queue yet. */
interface OpenJob {
  id: string;
  flow: string;
  step: StepInfo;
  state?: JobState;
  group?: string;
  order?: string;
}

const longestStandstill = 60_000;

/** @internal */
export class Flows {
  readonly #server: Server;
  readonly #api: Api;
  /** The jobs that are snoozed on the server. */
  readonly #parked = new Set<RecordedJob>();
  /** For each strict group that is blocked by a dead job, the flow of that job. */
  readonly #deadHeads = new Map<string, string | undefined>();

  constructor(binary: string) {
    const server = new Server(binary);
    this.#server = server;
    const connection = { urls: ["kelpie dev"], headers: { accept: "application/json" }, requestTimeout: 0 };
    this.#api = { nodes: new Nodes(connection, (request) => server.send(request)), retryFor: 0 };
  }

  /**
   * Passes a call of the client on to the server. Only a long poll can be aborted, because the start of the server may
   * take longer than the timeout of an ordinary call.
   */
  async fetch(path: string, { method = "GET", headers, body, signal }: RequestInit): Promise<Response> {
    const { status, contentType, text } = await this.#server.send({
      method,
      path,
      headers: headers as Record<string, string>,
      body: body as string | undefined,
      signal: (path.includes("?wait=") && signal) || undefined,
    });
    return new Response(text || null, { status, headers: { "content-type": contentType } });
  }

  close(): Promise<void> {
    return this.#server.close();
  }

  /** Runs the due jobs of all flows. It returns true after it has run some, and false once no flow can go on. */
  async advance(drain: Drain): Promise<boolean> {
    for (const began = performance.now(); ;) {
      const flows: FlowInfo[] = [];
      for await (const flow of listFlows(this.#api, "running")) flows.unshift(flow);
      if (await this.#runDue(flows, drain)) return true;
      const busy = await this.#findBusy(flows, drain);
      if (!busy) break;
      if (performance.now() - began > longestStandstill) throw await this.#standstill(busy);
      // Let the server do the waiting, because the test may have installed fake timers.
      await this.#call("GET", `/v1/flows/${encodeURIComponent(busy)}?wait=5ms`);
    }
    for (const job of this.#parked) {
      if ((await this.#read(job)).state === "delayed") continue;
      Object.assign(job, { state: "cancelled", waitsFor: undefined }); // its flow was cancelled
      this.#parked.delete(job);
    }
    return false;
  }

  async #runDue(flows: FlowInfo[], drain: Drain): Promise<boolean> {
    let ran = false;
    for (const { state, queue, kind } of flows.flatMap(({ steps }) => steps)) {
      if (state !== "running" || !drain.kinds.includes(kind)) continue;
      const poll = JSON.stringify({ queues: [queue], kinds: [kind], lease: "1h" });
      for (;;) {
        const [leased] = await this.#call<LeasedJob[]>("POST", "/v1/lease", poll);
        if (!leased) break;
        await this.#run(leased, drain);
        ran = true;
      }
    }
    return ran;
  }

  async #run(leased: LeasedJob, drain: Drain): Promise<void> {
    const lease = `"lease":${JSON.stringify(leased.lease)}`;
    const { saved: signals } = await this.#call<Stored>("POST", "/v1/lease/saved", `{${lease}}`);
    const { job, outcome } = await drain.runStep(leased, inputsFrom(this.#api.nodes, console), signals ?? {});
    if (job.state === "cancelled") await this.#call("POST", `${pathOf(job)}/cancel`).catch(unlessChanged);
    const [answer] = await this.#call<{ status: string }[]>("POST", "/v1/lease/settle", `[{${lease},${outcome}}]`);
    if (answer?.status === "cancelled") job.state = "cancelled";
    if (answer?.status === "lost") {
      throw new KelpieError(`step ${leased.step} of flow ${leased.flow} has outlasted its timeout, or was removed`);
    }
    if (job.state === "delayed") this.#parked.add(job);
    else this.#parked.delete(job);
    const group = `${job.queue} ${leased.group}`;
    if (job.state === "dead" && leased.order === "strict") this.#deadHeads.set(group, leased.flow);
  }

  /**
   * Returns the id of a flow in which something is about to happen, if there is one. It also makes delayed jobs due.
   *
   * A job does not count if it *rests*, which means that it waits for a signal or for the next drain, or has no handler
   * in this drain. Nor does it count if it is blocked in an ordered group.
   */
  async #findBusy(flows: FlowInfo[], drain: Drain): Promise<string | undefined> {
    const open: OpenJob[] = [];
    for (const { id, steps, cancelling } of flows) {
      const running = steps.filter(({ state }) => state === "running");
      if (cancelling || running.length === 0) return id;
      for (const step of running) {
        const jobs = await this.#openJobs(id, step);
        if (jobs.length !== step.jobs - step.completed - step.failed - (step.skipped ?? 0)) return id; // it has moved on
        open.push(...jobs);
      }
    }
    const rests = ({ id, state, step: { kind, queue } }: OpenJob): boolean =>
      drain.kinds.includes(kind) ? state === "delayed" && drain.rests(queue, id) : isQueued(state);
    const groupOf = ({ step, group }: OpenJob): string => `${step.queue} ${group}`;
    const blocked = new Set(open.filter((job) => job.order && rests(job)).map(groupOf));
    const isBlocked = (job: OpenJob): boolean =>
      job.state === "waiting" &&
      (blocked.has(groupOf(job)) || (this.#deadHeads.get(groupOf(job)) ?? job.flow) !== job.flow);
    const busy = open.filter((job) => !rests(job) && !isBlocked(job));
    for (const { id, state, step } of busy) {
      if (state !== "delayed") continue;
      await this.#call("POST", `${pathOf({ ...step, id })}/reschedule`, '{"delay":"0s"}').catch(unlessChanged);
    }
    return busy[0]?.flow;
  }

  async #openJobs(flow: string, step: StepInfo): Promise<OpenJob[]> {
    const open: OpenJob[] = [];
    for await (const { id, state } of new FlowHandle(this.#api, flow).jobs(step.step)) {
      if (state === "open") open.push({ ...(await this.#read({ ...step, id })), id, flow, step });
    }
    return open;
  }

  async #standstill(id: string): Promise<Error> {
    const { steps } = await new FlowHandle(this.#api, id).get();
    const waits = steps.flatMap(({ step, wait }) => (wait ? `; step ${step} waits for ${wait.reason}` : []));
    return new KelpieError(`flow ${id} has not advanced for ${longestStandstill / 1000} s${waits.join("")}`);
  }

  async #read(job: { queue: string; id: string }): Promise<Partial<OpenJob>> {
    return (await this.#call<Partial<OpenJob>>("GET", pathOf(job)).catch(unlessChanged)) ?? {};
  }

  #call<T>(method: string, path: string, body?: string): Promise<T> {
    return this.#api.nodes.repeat({ method, path, body, read: (text) => parseJson(text) as T }, 0);
  }
}

function isQueued(state: JobState | undefined): boolean {
  return state === "waiting" || state === "delayed";
}

function pathOf({ queue, id }: { queue: string; id: string }): string {
  return `/v1/queues/${queue}/jobs/${encodeURIComponent(id)}`;
}

/** Ignores the error for a job that has ended or changed its state meanwhile, and throws any other error. */
function unlessChanged(error: unknown): undefined {
  if (!(error instanceof ApiError && [404, 409].includes(error.status))) throw error;
}
