// The core of a TestKelpie: it keeps jobs in memory in place of a Kelpie server, and runs them when the test asks.
//
// The code under test uses the real client, whose `fetch` is replaced by `Memory.fetch`. That method answers the
// few routes that enqueue and control jobs. `Memory.drain` then plays both node and worker. It runs each job
// through the worker's real handlers and middleware, and applies the outcome as a node would, but without waiting
// for delays and retries. Its options provoke what is rare in production, such as an attempt that runs twice.

import type { SentJob } from "../flow.js";
import { parseJson, toJson } from "../json.js";
import { type Meta, metaFault } from "../meta.js";
import { Discard } from "../outcomes.js";
import { warnOnce } from "../values.js";
import { Attempt, type JobIo } from "../worker/attempt.js";
import type { ReadInputs } from "../worker/flow-io.js";
import type { Handlers } from "../worker/handlers.js";
import { unhurried } from "../worker/move.js";
import { releasedAtStop } from "../worker/outcome.js";
import type { LeasedJob, Outcome, Report } from "../worker/protocol.js";
import type { CallSaved } from "../worker/saved.js";
import { applyEdit, type Changes, copyOf, refuseCopy, refuseEdit } from "./edits.js";
import { type Entry, endWait, openWait } from "./entry.js";
import { answer, answerJob, noJob, outputTo, problem, showOutput } from "./job-routes.js";
import { nextCall, TestList } from "./many.js";
import type { DrainOptions, RecordedJob, TestStep } from "./recorded.js";
import { parseAll, SavedMemory } from "./saved.js";

/** @internal What flows.ts needs from the running drain, to run the jobs of flows. */
export interface Drain {
  kinds: string[];
  /** Says whether the job *rests*: it waits for a signal, or for the next drain. */
  rests(queue: string, id: string): boolean;
  /** Runs the job until it ends or rests. The signals are those that the server has for it. */
  runStep(
    leased: LeasedJob,
    readInputs: ReadInputs,
    signals: Record<string, unknown>,
  ): Promise<{ job: RecordedJob; outcome: Outcome }>;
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

interface RunOptions extends DrainOptions {
  /** For a handler of many jobs. The stale attempts of `overlap` have a call of their own. */
  lists: { current: TestList; stale: TestList } | undefined;
}

const jobPath =
  /^\/v1\/queues\/([^/]+)\/jobs(?:\/([^/]+)(?:\/(cancel|reschedule|retry|edit|copy|output|signals\/[^/]+))?)?$/;
const syncPath = /^\/v1\/apps\/([^/]+)\/schedules$/;
const defaultAttempts = 3;
const usualTimeout = 30 * 60_000;

/** No job yields because of time in a test. Only the options of `drain` make it yield, after a save or a `once`. */
const timing: JobIo["timing"] = async () => unhurried;
/** Warnings go to the process and not to a log, because tests compare the logs of their jobs and workers. */
const warn: JobIo["warn"] = (job, { topic, text }) => warnOnce(`${topic} ${job.kind}`, `job ${job.kind}: ${text}`);

/** @internal The jobs of a TestKelpie, behind the few routes of the API that producers use. */
export class Memory {
  readonly #entries = new Map<string, Entry>(); // by queue and id
  readonly #moved = new Map<string, Entry>(); // by a queue that the job has left, and its id
  /** The lines of each started flow, by its id. */
  readonly flows = new Map<string, Record<string, unknown>[]>();
  readonly #keys = new Map<string, string>(); // the id for a queue and an idempotency key
  readonly #rows = new Set<string>(); // the uuid of each row that has come from an outbox
  #obeysKeys = false; // idempotency keys count only if the latest drain had `twice` or `overlap`
  #fence = 0;

  jobs(): RecordedJob[] {
    return [...this.#entries.values()].map(({ job }) => job);
  }

  clear(): void {
    this.#entries.clear();
    this.#moved.clear();
    this.flows.clear();
    this.#keys.clear();
    this.#rows.clear();
    this.#obeysKeys = false;
  }

  storeStep(text: string, step: Entry["step"]): RecordedJob {
    const { error } = this.#store(text, undefined, step);
    if (error) throw new TypeError(error);
    return this.jobs().at(-1) as RecordedJob;
  }

  /**
   * Stores the job of an outbox row, and returns false if that row was stored before. As with a real relay, a row whose
   * id is taken makes no job.
   */
  storeRow(uuid: string, text: string, traceparent: string | undefined): boolean {
    if (this.#rows.has(uuid)) return false;
    this.#store(text, traceparent);
    this.#rows.add(uuid);
    return true;
  }

  /** Says whether a path names a job of a flow that has not run yet. */
  lacksStep(pathname: string): boolean {
    const [, queue, id = ""] = jobPath.exec(pathname) ?? [];
    return id.startsWith("flow%3A") && !this.#entries.has(decodeURIComponent(`${queue} ${id}`));
  }

  async fetch(url: string, { method, body, headers }: RequestInit): Promise<Response> {
    const { pathname, searchParams } = new URL(url);
    const traceparent = new Headers(headers).get("traceparent") ?? undefined;
    const key = new Headers(headers).get("idempotency-key");
    if (method === "POST" && pathname === "/v1/flows")
      return this.#startFlow(searchParams.get("id") ?? "", String(body));
    const [, app] = syncPath.exec(pathname) ?? [];
    if (method === "PUT" && app) return answerSync(app, String(body));
    if (method === "POST" && pathname === "/v1/jobs") {
      const texts = String(body).trimEnd().split("\n");
      const lines = texts.map((text, n) => this.#storeKeyed(text, traceparent, key && `${key} ${n}`));
      const totals = { stored: lines.filter((line) => !line.error).length };
      return answer(200, [...lines, totals].map((line) => JSON.stringify(line)).join("\n"), "jsonl");
    }
    const [, queue, id, action] = jobPath.exec(pathname) ?? [];
    if (queue && !id && method === "POST") {
      const line = this.#storeKeyed(String(body), traceparent, key);
      if (line.isBad) return problem(422, "bad-input", String(line.error));
      return line.error ? problem(409, "job-exists", line.error) : answer(201, JSON.stringify(line));
    }
    if (!queue || !id || method !== (action && action !== "output" ? "POST" : "GET")) {
      const advice = pathname.startsWith("/v1/flows") ? "give it the option flows: true" : "use kelpie dev";
      return problem(405, "wrong-method", `a TestKelpie has no ${method} ${pathname}: ${advice}`);
    }
    const place = decodeURIComponent(`${queue} ${id}`);
    const entry = this.#entries.get(place) ?? this.#moved.get(place);
    if (!entry) return noJob(id);
    if (action === "output") return showOutput(entry, searchParams);
    if (action === "edit") return this.#edit(entry, parseJson(String(body)) as Changes);
    if (action === "copy") return this.#copy(entry, parseJson(String(body)) as Changes);
    return answerJob(entry, action, String(body));
  }

  #edit(entry: Entry, changes: Changes): Response {
    const { id, queue: from } = entry.job;
    const queue = changes.set_queue ?? from;
    const refusal = refuseEdit(entry, changes);
    if (refusal) return refusal;
    if (queue !== from) {
      if (this.#entries.has(`${queue} ${id}`)) return problem(409, "job-exists", `job ${id} exists in the new queue`);
      this.#entries.delete(`${from} ${id}`);
      this.#moved.set(`${from} ${id}`, entry);
      this.#entries.set(`${queue} ${id}`, entry);
    }
    applyEdit(entry, changes);
    return answer(200, JSON.stringify({ id, queue }));
  }

  #copy(entry: Entry, changes: Changes): Response {
    const refusal = refuseCopy(entry, changes);
    if (refusal) return refusal;
    const { id } = this.#store(copyOf(entry, changes), undefined);
    return answer(201, JSON.stringify({ id, queue: changes.set_queue ?? entry.job.queue }));
  }

  /** Runs jobs until none is due. `more` looks for jobs in the outbox and in flows, and says whether it found any. */
  async drain(handlers: Handlers, options: DrainOptions, more: (drain: Drain) => Promise<boolean>): Promise<void> {
    const { interruptions = 0, timeOutWaits, twice = false, overlap = false } = options;
    this.#obeysKeys = twice || overlap;
    const kinds = handlers.kinds();
    const calls = new Map<Entry, CallSaved>(); // the save function of each job that this drain has reached
    /** Says whether the job is due. Its delay is skipped only once per drain, so that a snooze cannot loop. */
    const reach = (entry: Entry): boolean => {
      const { job } = entry;
      if (job.state === "delayed" && !job.waitsFor && !calls.has(entry)) job.state = "waiting";
      if (!calls.has(entry)) calls.set(entry, savedOf(entry, interruptions, twice));
      return job.state === "waiting";
    };
    const advance = async (entry: Entry): Promise<void> => {
      const { job } = entry;
      const many = handlers.many.get(job.kind)?.many;
      while (reach(entry)) {
        const lists = many && { current: new TestList(many), stale: new TestList(many) };
        const run = (each: Entry) => this.#run(each, handlers, calls.get(each) as CallSaved, { twice, overlap, lists });
        await (many && !entry.inFlow
          ? Promise.all(nextCall(this.#entries.values(), many, reach).map(run))
          : run(entry));
      }
      if (timeOutWaits && job.waitsFor) endWait(entry, job.waitsFor, "null");
    };
    const drain: Drain = {
      kinds,
      rests: (queue, id) => {
        const entry = this.#entries.get(`${queue} ${id}`);
        return entry?.job.state === "delayed" && (entry.job.waitsFor ? !timeOutWaits : calls.has(entry));
      },
      runStep: async (leased, readInputs, signals) => {
        const entry = this.#leasedEntry(leased, signals);
        const inFlow = { leased, readInputs, hasEnded: false };
        entry.inFlow = inFlow;
        do await advance(entry);
        while (entry.job.state === "waiting");
        inFlow.hasEnded = entry.job.state !== "delayed";
        return { job: entry.job, outcome: outcomeOf(entry) };
      },
    };
    const isOwn = ({ job, inFlow }: Entry): boolean => !inFlow && kinds.includes(job.kind);
    const isDue = (entry: Entry): boolean => isOwn(entry) && entry.job.state === "waiting"; // woken by a signal
    do {
      // A Map also visits the entries that handlers add meanwhile.
      for (const entry of this.#entries.values()) if (isOwn(entry)) await advance(entry);
    } while ([...this.#entries.values()].some(isDue) || (await more(drain)));
  }

  #leasedEntry(leased: LeasedJob, signals: Record<string, unknown>): Entry {
    const { id, queue, kind, payload, payload_base64, meta, max_attempts, group, order, options } = leased;
    const fields = { id, queue, kind, payload, payload_base64, meta, max_attempts, group, order, ...options };
    // this stores nothing if the job has run before
    this.#store(toJson(fields, { bigint: true }) as string, leased.traceparent);
    const entry = this.#entries.get(`${queue} ${id}`) as Entry;
    if (entry.inFlow?.hasEnded) Object.assign(entry.job, { state: "waiting", errors: [] }); // the flow is retried
    for (const [name, value] of Object.entries(signals))
      endWait(entry, name, toJson(value, { bigint: true }) as string);
    return entry;
  }

  #startFlow(id: string, file: string): Response {
    if (this.flows.has(id)) return problem(409, "flow-exists", `flow ${id} exists`);
    this.recordFlow(id, file);
    return answer(201, "{}");
  }

  recordFlow(id: string, file: string): void {
    this.flows.set(id, file.trimEnd().split("\n").map(parseJson) as Record<string, unknown>[]);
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

  #newAttempt(entry: Entry, handlers: Handlers, io: Pick<JobIo, "report" | "callSaved">): Attempt {
    const { job, text, traceparent, step, inFlow } = entry;
    const leased = {
      ...inFlow?.leased,
      id: job.id,
      queue: job.queue,
      kind: job.kind,
      attempt: job.errors.length + 1,
      max_attempts: maxAttemptsOf(job, handlers),
      due_at: new Date().toISOString(),
      deadline: new Date(Date.now() + usualTimeout).toISOString(),
      lease: inFlow?.leased.lease ?? "",
      fence: ++this.#fence,
      awaited: job.fields.await,
      payload: (parseJson(text) as Fields).payload,
      payload_base64: job.fields.payload_base64,
      meta: job.meta && { ...job.meta },
      traceparent,
      group: job.fields.group === "-" ? undefined : job.fields.group,
      order: job.fields.order,
      ...(step && { flow: "test", step: step.name, inputs: Boolean(step.inputs), adds_to: [step.addsTo ?? []].flat() }),
    } as LeasedJob;
    const readInputs = inFlow?.readInputs ?? inputsOf(step?.inputs ?? {});
    return new Attempt(leased, { ...io, output: outputTo(entry, leased.fence), readInputs, timing, warn });
  }

  /** Returns the attempts that start together: with `overlap`, a stale attempt and the real one, which is last. */
  #newAttempts(entry: Entry, handlers: Handlers, callSaved: CallSaved, { overlap }: DrainOptions): Attempt[] {
    const { job } = entry;
    const report = (_: Attempt, { progress, log }: Report): void => {
      if (progress) job.progress = progress;
      if (log !== undefined) job.log.push(log);
    };
    const stale = overlap ? this.#newAttempt(entry, handlers, staleIo(entry)) : undefined;
    const current = this.#newAttempt(entry, handlers, { report, callSaved });
    return stale && current.maxAttempts > 1 ? [stale, current] : [current];
  }

  /** Runs one attempt of a job, and changes the job's state by the outcome. */
  async #run(entry: Entry, handlers: Handlers, callSaved: CallSaved, options: RunOptions): Promise<void> {
    const { job } = entry;
    entry.attempts = this.#newAttempts(entry, handlers, callSaved, options);
    const attempt = entry.attempts.at(-1) as Attempt;
    job.state = "active";
    job.runs += entry.attempts.length;
    const start = (each: Attempt): Promise<Outcome> =>
      options.lists?.[each === attempt ? "current" : "stale"].run(handlers, each) ?? handlers.run(each);
    const outcomes = await Promise.all(entry.attempts.map(start));
    entry.outcome = outcomes.at(-1) as Outcome;
    job.hold = attempt.hold;
    if (attempt.stopped) return;
    if (entry.saved.droppedIn === attempt) return this.#run(entry, handlers, callSaved, options);
    const { outcome, result, error, signal, add = [] } = parseJson(`{${entry.outcome}}`) as Settlement;
    const runsAgain = options.twice && outcome === "completed" && attempt.maxAttempts > 1;
    if (runsAgain) return this.#run(entry, handlers, callSaved, { ...options, twice: false });
    job.added = add.map(({ step, payload }) => ({ step, data: payload }));
    const hasSaved = Boolean(signal) || entry.saved.values.size + entry.saved.signals.size > 0;
    if (hasSaved && ["released", "snoozed"].includes(outcome)) entry.outputGoesOn = true;
    if (error !== undefined) job.errors.push(error);
    if (outcome === "completed") Object.assign(job, { state: "completed", result });
    else if (signal) openWait(entry, signal);
    else if (outcome === "snoozed") job.state = "delayed";
    else job.state = outcome === "dead" || job.errors.length >= attempt.maxAttempts ? "dead" : "waiting";
  }
}

/** As at a node, the definition gives the attempts unless the enqueue has chosen a number. */
function maxAttemptsOf(job: RecordedJob, handlers: Handlers): number {
  return Number(job.fields.max_attempts ?? handlers.optionsOf(job.kind).maxAttempts ?? defaultAttempts);
}

/**
 * Returns the connection of a stale attempt, which acts as if its job had been given to another worker. It has read its
 * saved values before that, and learns of the loss at its first save.
 */
function staleIo({ saved }: Entry): Pick<JobIo, "report" | "callSaved"> {
  const stored = saved.read();
  return { report: () => {}, callSaved: async (_, write) => (write ? { stop: "lost" } : { stored, isTest: true }) };
}

/** Returns the outcome to report to the server for a job of a flow. A job that rests is snoozed there. */
function outcomeOf({ job, outcome }: Entry): Outcome {
  if (job.state === "completed") return outcome as Outcome;
  if (job.state === "dead") return `"outcome":"dead","error":${JSON.stringify(job.errors.at(-1))}`;
  return '"outcome":"snoozed","after":"24h"';
}

/** Returns the function that loads and saves a job's values. It also causes the interruptions that a test asks for. */
function savedOf({ job, saved }: Entry, interruptions: number, twice: boolean): CallSaved {
  let saves = 0;
  return async (attempt, write) => {
    if (attempt.stopped) return { stop: attempt.stopped.reason };
    if (!write) return { stored: saved.read(), isTest: true };
    const mayMove = attempt.maxAttempts > 1;
    if (twice && mayMove && saved.drops(write.name, attempt)) return { suspend: releasedAtStop };
    const refusal = saved.save(write);
    if (refusal) return { refusal: `cannot save ${write.name}: ${refusal}` };
    job.saved = parseAll(saved.values);
    saves++;
    return mayMove && saves <= interruptions ? { suspend: releasedAtStop } : {};
  };
}

/** Answers a sync of schedules as a node without any schedules would. No schedule ever fires in a test. */
function answerSync(app: string, body: string): Response {
  const { revision, schedules } = JSON.parse(body) as { revision: string; schedules: { name: string }[] };
  const added = schedules.map(({ name }) => name).sort();
  const none = { changed: [], removed: [], unchanged: [], paused: [], warnings: [] };
  return answer(200, JSON.stringify({ app, revision, outdated: false, added, ...none }));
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
