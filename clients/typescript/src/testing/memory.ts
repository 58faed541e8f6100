import type { JobState } from "../handle.js";
import { parseJson, toJson } from "../json.js";
import type { Handlers } from "../worker/handlers.js";
import { Attempt } from "../worker/job.js";
import type { LeasedJob, Report } from "../worker/protocol.js";

/** A job in a TestKelpie. */
export interface RecordedJob<Data = unknown, Result = unknown> {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  /** The payload, after its way through JSON. */
  readonly data: Data;
  /** The options by their names in the HTTP API, such as `{ delay: "60000ms", group: "t1" }`. */
  readonly fields: Record<string, unknown>;
  state: JobState;
  /** How often a handler has started. */
  runs: number;
  result?: Result;
  /** The errors of its failed attempts, oldest first. */
  readonly errors: string[];
  progress?: { percent: number; text: string };
  readonly log: string[];
  /** For how many milliseconds its last attempt has held its group. No job waits for that. */
  hold: number;
}

interface Entry {
  job: RecordedJob;
  /** The enqueued JSON. Each attempt reads it anew. */
  text: string;
  traceparent: string | undefined;
  attempt?: Attempt;
}

interface Fields {
  kind: string;
  queue?: string;
  id?: string;
  payload?: unknown;
  [name: string]: unknown;
}

const jobPath = /^\/v1\/queues\/([^/]+)\/jobs(?:\/([^/]+)(\/cancel)?)?$/;
const usualTimeout = 30 * 60_000;

/** @internal The jobs of a TestKelpie, behind the few routes of the API that producers use. */
export class Memory {
  readonly #entries = new Map<string, Entry>(); // by queue and id
  #fence = 0;

  jobs(): RecordedJob[] {
    return [...this.#entries.values()].map(({ job }) => job);
  }

  clear(): void {
    this.#entries.clear();
  }

  async fetch(url: string, { method, body, headers }: RequestInit): Promise<Response> {
    const { pathname } = new URL(url);
    const traceparent = new Headers(headers).get("traceparent") ?? undefined;
    if (method === "POST" && pathname === "/v1/jobs") {
      const texts = String(body).trimEnd().split("\n");
      const lines = texts.map((text) => this.#store(text, traceparent));
      const totals = { stored: lines.filter((line) => !line.error).length };
      return answer(200, [...lines, totals].map((line) => JSON.stringify(line)).join("\n"), "jsonl");
    }
    const [, queue, id, cancel] = jobPath.exec(pathname) ?? [];
    if (queue && !id && method === "POST") {
      const line = this.#store(String(body), traceparent);
      return line.error ? problem(409, "job-exists", line.error) : answer(201, JSON.stringify(line));
    }
    if (!queue || !id || method !== (cancel ? "POST" : "GET")) {
      return problem(405, "wrong-method", `a TestKelpie has no ${method} ${pathname}: use kelpie dev`);
    }
    const entry = this.#entries.get(decodeURIComponent(`${queue} ${id}`));
    if (!entry) return problem(404, "not-found", `no such job: ${id}`);
    const { job } = entry;
    if (cancel) {
      if (job.state === "completed" || job.state === "dead") return problem(409, "wrong-state", "the job has ended");
      job.state = "cancelled";
      entry.attempt?.stop("cancelled");
    }
    const errors = job.errors.toReversed().map((error) => ({ reason: "error", error }));
    return answer(200, toJson({ state: job.state, result: job.result, errors }, { bigint: true }));
  }

  async drain(handlers: Handlers): Promise<void> {
    const kinds = handlers.kinds();
    for (const entry of this.#entries.values()) {
      // A Map also visits the entries that handlers add meanwhile.
      if (!kinds.includes(entry.job.kind)) continue;
      if (entry.job.state === "delayed") entry.job.state = "waiting";
      while (entry.job.state === "waiting") await this.#run(entry, handlers);
    }
  }

  #store(text: string, traceparent: string | undefined): { id: string; error?: string } {
    const { kind, queue = "default", id = crypto.randomUUID(), payload, ...fields } = parseJson(text) as Fields;
    if (this.#entries.has(`${queue} ${id}`)) return { id, error: `job ${id} exists` };
    const state = fields.delay || fields.at ? "delayed" : "waiting";
    const job: RecordedJob = { id, queue, kind, data: payload, fields, state, runs: 0, errors: [], log: [], hold: 0 };
    this.#entries.set(`${queue} ${id}`, { job, text, traceparent });
    return { id };
  }

  async #run(entry: Entry, handlers: Handlers): Promise<void> {
    const { job, text, traceparent } = entry;
    const maxAttempts = Number(job.fields.max_attempts ?? 3);
    const leased = {
      id: job.id,
      queue: job.queue,
      kind: job.kind,
      attempt: job.errors.length + 1,
      max_attempts: maxAttempts,
      due_at: new Date().toISOString(),
      deadline: new Date(Date.now() + usualTimeout).toISOString(),
      lease: "",
      fence: ++this.#fence,
      payload: (parseJson(text) as Fields).payload,
      traceparent,
      group: job.fields.group === "-" ? undefined : job.fields.group,
      order: job.fields.order,
    } as LeasedJob;
    entry.attempt = new Attempt(leased, (_, { progress, log }: Report) => {
      if (progress) job.progress = progress;
      if (log !== undefined) job.log.push(log);
    });
    job.state = "active";
    job.runs++;
    const settled = parseJson(`{${await handlers.run(entry.attempt)}}`);
    job.hold = entry.attempt.hold;
    if (entry.attempt.stopped) return;
    const { outcome, result, error } = settled as { outcome: string; result?: unknown; error?: string };
    if (error !== undefined) job.errors.push(error);
    if (outcome === "completed") Object.assign(job, { state: "completed", result });
    else if (outcome === "snoozed") job.state = "delayed";
    else job.state = outcome === "dead" || job.errors.length >= maxAttempts ? "dead" : "waiting";
  }
}

function answer(status: number, text: string | undefined, type = "json"): Response {
  return new Response(text, { status, headers: { "content-type": `application/${type}` } });
}

function problem(status: number, name: string, detail: string): Response {
  return answer(status, JSON.stringify({ type: `/problems/${name}`, detail }), "problem+json");
}
