// Answers the calls of a JobHandle in a TestKelpie, the in-memory stand-in for a Kelpie server. The handle is the
// real one, and sends HTTP requests to read, cancel, reschedule, retry or signal its job. These functions apply
// each request to the job in memory. They build the response that a node would give, so that the handle throws the
// same errors as in production.

import { millis } from "../duration.js";
import { toJson } from "../json.js";
import type { JobIo } from "../worker/attempt.js";
import { type Entry, endWait } from "./entry.js";

/** @internal Answers a call for one job. `action` is the part of the path after the job's id, such as "cancel". */
export function answerJob(entry: Entry, action: string | undefined, body: string): Response {
  if (!action) return show(entry);
  if (action === "cancel") return cancel(entry);
  if (action === "reschedule") return reschedule(entry, JSON.parse(body));
  if (action === "retry") return retry(entry);
  return takeSignal(entry, decodeURIComponent(action.replace("signals/", "")), body);
}

function show({ job }: Entry): Response {
  const { kind, state, result } = job;
  const errors = job.errors.toReversed().map((error) => ({ reason: "error", error }));
  const progress = state === "active" ? job.progress : undefined;
  return answer(200, toJson({ kind, state, result, errors, progress }, { bigint: true }));
}

/**
 * @internal Returns where an attempt's `job.write` goes. A new attempt replaces the output of earlier attempts, unless
 * the job has only waited or yielded.
 */
export function outputTo(entry: Entry, fence: number): JobIo["output"] {
  const { job } = entry;
  entry.fence = fence;
  if (!entry.outputGoesOn) {
    entry.firstFence = fence;
    delete job.output;
  }
  const write = (_: unknown, text: string): void => {
    if (entry.fence !== fence) return;
    job.output = (job.output ?? "") + text;
    entry.outputGoesOn = false;
  };
  return { write, finish: () => undefined };
}

/** @internal */
export function showOutput({ job, firstFence: fence = 0 }: Entry, query: URLSearchParams): Response {
  const { queue, state, output = "" } = job;
  const raw = Buffer.from(output);
  const offset = Number(query.get("fence")) === fence ? Number(query.get("from")) : 0;
  const text = raw.toString("utf8", offset);
  return answer(200, JSON.stringify({ queue, state, fence, offset, text, next: raw.length }));
}

/** @internal */
export function noJob(id: string): Response {
  return answer(404, JSON.stringify({ type: "/problems/not-found", detail: `no such job: ${id}`, id }), "problem+json");
}

function cancel(entry: Entry): Response {
  const { job, attempts = [] } = entry;
  if (job.state === "completed" || job.state === "dead") return wrongState(entry);
  job.state = "cancelled";
  if (job.waitsFor) job.waitsFor = undefined;
  for (const attempt of attempts) attempt.stop("cancelled");
  return show(entry);
}

function reschedule(entry: Entry, time: { delay: string } | { at: string }): Response {
  const { job } = entry;
  const now = Date.now();
  const due = "at" in time ? Date.parse(time.at) : now + millis("delay", time.delay);
  if (Number.isNaN(due)) return problem(422, "bad-input", "at: must be a time");
  if (job.state !== "waiting" && job.state !== "delayed") return wrongState(entry);
  delete job.fields.delay;
  delete job.fields.at;
  Object.assign(job.fields, time);
  job.state = due > now || job.waitsFor ? "delayed" : "waiting";
  return answer(200, JSON.stringify({ due_at: new Date(due) }));
}

function retry(entry: Entry): Response {
  if (entry.job.state !== "dead") return wrongState(entry);
  if (entry.inFlow) return problem(405, "wrong-method", "a TestKelpie cannot retry one job of a flow: retry the flow");
  Object.assign(entry.job, { state: "waiting", errors: [] });
  return show(entry);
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

/** @internal */
export function wrongState({ job: { id, state } }: Entry): Response {
  return problem(409, "wrong-state", `job ${id} is ${state}`, state);
}

/** @internal */
export function answer(status: number, text: string | undefined, type = "json"): Response {
  return new Response(text, { status, headers: { "content-type": `application/${type}` } });
}

/** @internal */
export function problem(status: number, name: string, detail: string, state?: string): Response {
  return answer(status, JSON.stringify({ type: `/problems/${name}`, detail, state }), "problem+json");
}
