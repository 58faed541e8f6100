// Lets code under test edit and copy jobs in a TestKelpie, the in-memory stand-in for a Kelpie server. An edit or a
// copy can change a job's payload, kind, priority or queue. The functions here refuse the common mistakes that a
// real node would refuse, such as an edit of a running job. They do not check unique keys.

import { parseJson, toJson } from "../json.js";
import type { Entry } from "./entry.js";
import { problem, wrongState } from "./job-routes.js";

/** @internal The body of the call. */
export interface Changes {
  set_payload?: unknown;
  set_payload_base64?: string;
  set_kind?: string;
  set_priority?: number;
  set_queue?: string;
}

/** @internal Returns the error response if the edit must be refused. A TestKelpie cannot edit any job of a flow. */
export function refuseEdit(entry: Entry, changes: Changes): Response | undefined {
  const { state, fields, queue } = entry.job;
  if (state !== "waiting" && state !== "delayed" && state !== "dead") return wrongState(entry);
  const moves = (changes.set_queue ?? queue) !== queue;
  const refuse = (why: string): Response => problem(409, "wrong-state", why, state);
  if (entry.inFlow) return problem(405, "wrong-method", "a TestKelpie cannot edit a job of a flow");
  if (fields.order && moves) return refuse("the job is in an ordered group, whose order a new queue would break");
  return refusePriority(changes);
}

/** @internal Returns the error response if a node would refuse the copy. */
export function refuseCopy({ job: { state, fields } }: Entry, changes: Changes): Response | undefined {
  const isDeleted = (state === "completed" || state === "cancelled") && !fields.retention;
  if (!isDeleted || hasPayload(changes)) return refusePriority(changes);
  return problem(409, "wrong-state", "the job has ended and its payload is deleted; a retention keeps it", state);
}

/** @internal Changes the job of an entry. */
export function applyEdit(entry: Entry, changes: Changes): void {
  const { job } = entry;
  const { kind, queue, payload, priority } = changed(entry, changes);
  entry.text = toJson({ payload }, { bigint: true }) as string;
  Object.assign(job, { kind, queue, data: payload });
  if (priority !== undefined) job.fields.priority = priority;
  if (hasPayload(changes)) delete job.fields.payload_base64;
}

/** @internal Returns the JSON of the copy of a job. */
export function copyOf(entry: Entry, changes: Changes): string {
  const { delay, at, idempotency_key, ...fields } = entry.job.fields;
  if (hasPayload(changes)) delete fields.payload_base64;
  return toJson({ ...fields, meta: entry.job.meta, ...changed(entry, changes) }, { bigint: true }) as string;
}

function changed({ job, text }: Entry, changes: Changes): Record<string, unknown> {
  const { set_kind: kind = job.kind, set_queue: queue = job.queue, set_priority = job.fields.priority } = changes;
  const { payload } = parseJson(text) as { payload?: unknown };
  return {
    kind,
    queue,
    priority: set_priority,
    payload: hasPayload(changes) ? (changes.set_payload ?? null) : payload,
  };
}

function hasPayload(changes: Changes): boolean {
  return "set_payload" in changes || "set_payload_base64" in changes;
}

function refusePriority({ set_priority: priority = 0 }: Changes): Response | undefined {
  if (Number.isInteger(priority) && priority >= 0 && priority <= 9) return undefined;
  return problem(422, "bad-input", `set_priority ${priority}: must be 0 to 9`);
}
