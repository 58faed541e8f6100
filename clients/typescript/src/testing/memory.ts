import type { SentJob } from "../flow.js";
import type { JobState } from "../handle.js";
import { parseJson, toJson } from "../json.js";
import { type Meta, metaFault } from "../meta.js";
import { Discard } from "../outcomes.js";
import type { ReadInputs } from "../worker/flow-io.js";
import type { Handlers } from "../worker/handlers.js";
import { Attempt } from "../worker/job.js";
import type { LeasedJob, Report } from "../worker/protocol.js";
import type { CallSaved } from "../worker/saved.js";
import { moveOf } from "../worker/saved-io.js";
import { parseAll, SavedMemory } from "./saved.js";

/** A job in a TestKelpie. */
export interface RecordedJob<Data = unknown, Result = unknown> {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  /** The payload, after its way through JSON. */
  readonly data: Data;
  /** The options by their names in the HTTP API, such as `{ delay: "60000ms", group: "t1" }`. */
  readonly fields: Record<string, unknown>;
  /** Its metadata, if any. */
  readonly meta?: Meta;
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
  /** The jobs that its completing attempt has added to its flow. */
  added: { step: string; data: unknown }[];
  /** The values that it has saved, if any. */
  saved?: Record<string, unknown>;
  /** The name of the signal that it waits for. */
  waitsFor?: string | undefined;
}

export interface DrainOptions {
  /** Each job moves at so many of its next saves, as if its worker stopped, and starts again. Default 0. */
  interruptions?: number | undefined;
  /** Each wait without a signal times out at once. By default its job stays delayed. */
  timeOutWaits?: boolean | undefined;
  /**
   * Tests whether handlers are idempotent. Each attempt that completes runs again with a higher fence, as after
   * a crash, and only the second outcome counts. The first save of each name is lost too, so the function of
   * `once` runs twice. A job with one attempt runs once.
   */
  twice?: boolean | undefined;
}

/** What the job of a step gets from its flow. */
export interface TestStep {
  /** The results of each step. An Error among them stands for a failed job. */
  inputs?: Record<string, readonly unknown[]> | undefined;
  addsTo?: string | readonly string[] | undefined;
}

interface Entry {
  job: RecordedJob;
  /** The enqueued JSON. Each attempt reads it anew. */
  text: string;
  traceparent: string | undefined;
  saved: SavedMemory;
  attempt?: Attempt;
  step?: TestStep & { name: string };
}

interface Fields {
  kind: string;
  queue?: string;
  id?: string;
  payload?: unknown;
  meta?: Meta;
  [name: string]: unknown;
}

interface Line {
  id: string;
  error?: string;
  isBad?: boolean;
}

interface Settlement {
  outcome: string;
  result?: unknown;
  error?: string;
  signal?: string;
  add?: { step: string; payload?: unknown }[];
}

const jobPath = /^\/v1\/queues\/([^/]+)\/jobs(?:\/([^/]+)(\/cancel|\/signals\/([^/]+))?)?$/;
const usualTimeout = 30 * 60_000;

/** @internal The jobs of a TestKelpie, behind the few routes of the API that producers use. */
export class Memory {
  readonly #entries = new Map<string, Entry>(); // by queue and id
  /** The lines of each started flow, by its id. */
  readonly flows = new Map<string, Record<string, unknown>[]>();
  readonly #keys = new Map<string, string>(); // the id for a queue and an idempotency key
  #obeysKeys = false; // since a drain with twice
  #fence = 0;

  jobs(): RecordedJob[] {
    return [...this.#entries.values()].map(({ job }) => job);
  }

  clear(): void {
    this.#entries.clear();
    this.flows.clear();
    this.#keys.clear();
    this.#obeysKeys = false;
  }

  storeStep(text: string, step: Entry["step"]): RecordedJob {
    const { error } = this.#store(text, undefined, step);
    if (error) throw new TypeError(error);
    return this.jobs().at(-1) as RecordedJob;
  }

  async fetch(url: string, { method, body, headers }: RequestInit): Promise<Response> {
    const { pathname, searchParams } = new URL(url);
    const traceparent = new Headers(headers).get("traceparent") ?? undefined;
    const key = new Headers(headers).get("idempotency-key");
    if (method === "POST" && pathname === "/v1/flows")
      return this.#startFlow(searchParams.get("id") ?? "", String(body));
    if (method === "POST" && pathname === "/v1/jobs") {
      const texts = String(body).trimEnd().split("\n");
      const lines = texts.map((text, n) => this.#storeKeyed(text, traceparent, key && `${key} ${n}`));
      const totals = { stored: lines.filter((line) => !line.error).length };
      return answer(200, [...lines, totals].map((line) => JSON.stringify(line)).join("\n"), "jsonl");
    }
    const [, queue, id, action, signal] = jobPath.exec(pathname) ?? [];
    if (queue && !id && method === "POST") {
      const line = this.#storeKeyed(String(body), traceparent, key);
      if (line.isBad) return problem(422, "bad-input", String(line.error));
      return line.error ? problem(409, "job-exists", line.error) : answer(201, JSON.stringify(line));
    }
    if (!queue || !id || method !== (action ? "POST" : "GET")) {
      return problem(405, "wrong-method", `a TestKelpie has no ${method} ${pathname}: use kelpie dev`);
    }
    const entry = this.#entries.get(decodeURIComponent(`${queue} ${id}`));
    if (!entry) return problem(404, "not-found", `no such job: ${id}`);
    const { job } = entry;
    if (signal) return takeSignal(entry, decodeURIComponent(signal), String(body));
    if (action) {
      if (job.state === "completed" || job.state === "dead") return problem(409, "wrong-state", "the job has ended");
      job.state = "cancelled";
      if (job.waitsFor) job.waitsFor = undefined;
      entry.attempt?.stop("cancelled");
    }
    const errors = job.errors.toReversed().map((error) => ({ reason: "error", error }));
    return answer(200, toJson({ state: job.state, result: job.result, errors }, { bigint: true }));
  }

  async drain(handlers: Handlers, { interruptions = 0, timeOutWaits, twice = false }: DrainOptions): Promise<void> {
    this.#obeysKeys = twice;
    const kinds = handlers.kinds();
    const calls = new Map<Entry, CallSaved>(); // of the jobs that this drain has reached
    do {
      for (const entry of this.#entries.values()) {
        // A Map also visits the entries that handlers add meanwhile.
        const { job } = entry;
        if (!kinds.includes(job.kind)) continue;
        if (job.state === "delayed" && !job.waitsFor && !calls.has(entry)) job.state = "waiting";
        const callSaved = calls.get(entry) ?? savedOf(entry, interruptions, twice);
        calls.set(entry, callSaved);
        while (job.state === "waiting") await this.#run(entry, handlers, callSaved, twice);
        if (timeOutWaits && job.waitsFor) endWait(entry, job.waitsFor, "null");
      }
    } while (this.jobs().some(({ kind, state }) => state === "waiting" && kinds.includes(kind))); // woken by a signal
  }

  #startFlow(id: string, file: string): Response {
    if (this.flows.has(id)) return problem(409, "flow-exists", `flow ${id} exists`);
    this.flows.set(id, file.trimEnd().split("\n").map(parseJson) as Record<string, unknown>[]);
    return answer(201, "{}");
  }

  #storeKeyed(text: string, traceparent: string | undefined, callKey: string | null): Line {
    const { queue = "default", id, idempotency_key: key = callKey } = parseJson(text) as Fields;
    const first = this.#obeysKeys && !id && this.#keys.get(`${queue} ${key}`);
    if (first) return { id: first };
    const line = this.#store(text, traceparent);
    if (key && !line.error) this.#keys.set(`${queue} ${key}`, line.id);
    return line;
  }

  #store(text: string, traceparent: string | undefined, step?: Entry["step"]): Line {
    const { kind, queue = "default", id = crypto.randomUUID(), payload, meta, ...fields } = parseJson(text) as Fields;
    const error = metaFault(meta);
    if (error) return { id, error, isBad: true };
    if (this.#entries.has(`${queue} ${id}`)) return { id, error: `job ${id} exists` };
    const state = fields.delay || fields.at ? "delayed" : "waiting";
    const job: RecordedJob = {
      id,
      queue,
      kind,
      data: payload,
      fields,
      ...(Object.keys(meta ?? {}).length > 0 && { meta }),
      state,
      runs: 0,
      errors: [],
      log: [],
      hold: 0,
      added: [],
    };
    this.#entries.set(`${queue} ${id}`, { job, text, traceparent, step, saved: new SavedMemory() });
    return { id };
  }

  async #run(entry: Entry, handlers: Handlers, callSaved: CallSaved, twice: boolean): Promise<void> {
    const { job, text, traceparent, step } = entry;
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
      meta: job.meta && { ...job.meta },
      traceparent,
      group: job.fields.group === "-" ? undefined : job.fields.group,
      order: job.fields.order,
      ...(step && { flow: "test", step: step.name, inputs: Boolean(step.inputs), adds_to: [step.addsTo ?? []].flat() }),
    } as LeasedJob;
    const report = (_: string, { progress, log }: Report): void => {
      if (progress) job.progress = progress;
      if (log !== undefined) job.log.push(log);
    };
    const readInputs = inputsOf(step?.inputs ?? {});
    entry.attempt = new Attempt(handlers.definitions.apply(leased), { report, readInputs, callSaved });
    job.state = "active";
    job.runs++;
    const settled = parseJson(`{${await handlers.run(entry.attempt)}}`);
    job.hold = entry.attempt.hold;
    if (entry.attempt.stopped) return;
    if (entry.saved.droppedIn === entry.attempt) return this.#run(entry, handlers, callSaved, twice);
    const { outcome, result, error, signal, add = [] } = settled as Settlement;
    const runsAgain = twice && outcome === "completed" && entry.attempt.maxAttempts > 1;
    if (runsAgain) return this.#run(entry, handlers, callSaved, false);
    job.added = add.map(({ step, payload }) => ({ step, data: payload }));
    if (error !== undefined) job.errors.push(error);
    if (outcome === "completed") Object.assign(job, { state: "completed", result });
    else if (signal) openWait(entry, signal);
    else if (outcome === "snoozed") job.state = "delayed";
    else job.state = outcome === "dead" || job.errors.length >= maxAttempts ? "dead" : "waiting";
  }
}

function savedOf({ job, saved }: Entry, interruptions: number, twice: boolean): CallSaved {
  let saves = 0;
  return async (attempt, write) => {
    if (attempt.stopped) return { stop: attempt.stopped.reason };
    if (!write) return { stored: saved.read() };
    if (twice && attempt.maxAttempts > 1 && saved.drops(write.name, attempt)) return moveOf(attempt, false, true);
    const refusal = saved.save(write);
    if (refusal) return { refusal: `cannot save ${write.name}: ${refusal}` };
    job.saved = parseAll(saved.values);
    return moveOf(attempt, false, ++saves <= interruptions);
  };
}

function openWait({ job, saved }: Entry, name: string): void {
  job.state = "waiting";
  if (saved.signals.has(name)) return; // it came during the attempt
  saved.waits.add(name);
  Object.assign(job, { state: "delayed", waitsFor: name });
}

/** Returns why a node would refuse the signal. */
function endWait({ job, saved }: Entry, name: string, text: string): string | undefined {
  const refusal = saved.signal(name, text);
  if (!refusal && job.waitsFor === name) Object.assign(job, { state: "waiting", waitsFor: undefined });
  return refusal;
}

function takeSignal(entry: Entry, name: string, text: string): Response {
  const { job, saved } = entry;
  if (text === "null") return problem(422, "bad-input", "a signal must not be null");
  if (job.state === "completed" || job.state === "cancelled") return problem(404, "not-found", "the job has ended");
  if (saved.values.has(name)) return problem(422, "bad-input", `the name ${name} is that of a value`);
  if ((saved.signals.get(name) ?? text) !== text) return problem(409, "signal-exists", `${name} has another outcome`);
  const refusal = endWait(entry, name, text);
  return refusal ? problem(413, "too-large", refusal) : answer(200, "{}");
}

function inputsOf(results: NonNullable<TestStep["inputs"]>): ReadInputs {
  return async ({ step: only }) => {
    if (only && !Object.hasOwn(results, only)) throw new Discard(`cannot read the inputs: step ${only} is no input`);
    const inputs = (only ? [only] : Object.keys(results)).flatMap((step) =>
      (results[step] ?? []).map((result, index) => {
        const end =
          result instanceof Error ? { state: "failed", error: result.message } : { state: "completed", result };
        return { step, index, id: `${step}:${index}`, ...end };
      }),
    );
    return { inputs: parseJson(toJson(inputs, { bigint: true }) as string) as SentJob[] };
  };
}

function answer(status: number, text: string | undefined, type = "json"): Response {
  return new Response(text, { status, headers: { "content-type": `application/${type}` } });
}

function problem(status: number, name: string, detail: string): Response {
  return answer(status, JSON.stringify({ type: `/problems/${name}`, detail }), "problem+json");
}
