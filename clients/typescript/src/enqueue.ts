// Stores jobs for `enqueue` and `enqueueMany`, so that repeating a request never stores a job twice.
//
// If a node's answer is lost, the client cannot know whether the job was stored, and sends the request again. Each
// request therefore carries an idempotency key, by which a node recognizes the repeat. Nodes ignore that key for a
// job with its own id. For such a job, the error "job-exists" after a lost answer counts as success.
//
// `enqueueMany` sends up to 1,000 jobs in each request. A node recognizes such a job by the request's key and the
// job's position in the request. So in a repeated call, each job must keep its position.

import { encodeJob, type JobRequest } from "./definition.js";
import {
  ApiError,
  BadInput,
  EnqueueManyError,
  JobExists,
  KelpieError,
  OutcomeUnknown,
  QueueFull,
  Unavailable,
} from "./errors.js";
import { type Api, JobHandle, segment } from "./handle.js";
import { takeBatch, withinLimit } from "./json.js";
import { type Hooks, withoutMeta } from "./meta.js";
import { Tries } from "./nodes.js";
import { keepsResult, queueOf } from "./options.js";
import { batchJobs, jsonLines, readLines, type Sharing, type Stored } from "./sharing.js";
import { Stops } from "./stops.js";

/** What the requests of one call have in common. */
export interface Envelope {
  key: string;
  headers: Record<string, string>;
  signal: AbortSignal | undefined;
}

interface Entry {
  request: JobRequest;
  text: string;
  outcome?: JobHandle | Error;
}

/** Takes the position of a job that must not be sent. A node refuses this line, so it stores nothing. */
const placeholder = '{"kind":""}';
const roomForMeta = " ".repeat(640);

export async function enqueueOne<Result>(
  api: Api,
  request: JobRequest<Result>,
  envelope: Envelope,
  { sharing, tries = new Tries() }: { sharing?: Sharing; tries?: Tries },
): Promise<JobHandle<Result>> {
  const { options = {} } = request;
  const call = {
    method: "POST",
    path: `/v1/queues/${segment("queue", queueOf(options))}/jobs`,
    body: await encodeWithinLimit(request),
    headers: { ...envelope.headers, "idempotency-key": envelope.key },
    signal: envelope.signal,
    read: (text: string): Stored => JSON.parse(text),
  };
  const first = sharing && !options.waitReplicas ? () => sharing.round(call, tries) : undefined;
  const stored = await api.nodes.repeat(call, api.retryFor, tries, first).catch((error: unknown): Stored => {
    if (error instanceof JobExists && tries.uncertain && options.id) return { id: options.id };
    throw error;
  });
  if (stored.differs) {
    const detail = `the job is not stored: its idempotencyKey belongs to job ${stored.id}, which has another payload`;
    throw new BadInput({ status: 422, type: "/problems/bad-input", detail });
  }
  return handleOf(api, request, stored);
}

/**
 * Stores many jobs, and returns their handles. If some fail, it throws an EnqueueManyError with the outcome of each
 * job. Once a whole request has failed, the later requests are not sent. If a node refuses the first request as a
 * whole, that ApiError is thrown instead.
 */
export async function enqueueAll(
  api: Api,
  requests: Iterable<JobRequest>,
  envelope: Envelope,
  hooks: Hooks,
): Promise<JobHandle[]> {
  const entries: Entry[] = [];
  const unencoded = new Stops();
  for (let request of requests) {
    try {
      request = hooks.apply(request);
      const text = await encodeWithinLimit(request);
      const held = unencoded.check(request);
      entries.push(held ? { request, text, outcome: held } : { request, text });
    } catch (error) {
      const outcome = error instanceof Error ? error : new Error(String(error));
      entries.push({ request, text: "", outcome });
      unencoded.fail(request, outcome);
    }
  }
  const stops = new Stops();
  const rest = entries.filter((entry) => !entry.outcome);
  for (let n = 0; rest.length > 0; n++) {
    const batch = takeBatch(rest, batchJobs, roomOf);
    try {
      await enqueueBatch(api, batch, { ...envelope, key: `${envelope.key}:${n}` }, stops);
    } catch (error) {
      if (!(error instanceof KelpieError) || (n === 0 && error instanceof ApiError)) throw error;
      const failure = error instanceof OutcomeUnknown ? new OutcomeUnknown(error.message, envelope.key) : error;
      const unsent = new Unavailable("the job was not sent, because an earlier request failed");
      for (const entry of batch) entry.outcome ??= failure;
      for (const entry of rest.splice(0)) entry.outcome = unsent;
    }
  }
  const outcomes = entries.map((entry) => entry.outcome as JobHandle | Error);
  if (outcomes.some((outcome) => outcome instanceof Error)) throw new EnqueueManyError(outcomes, envelope.key);
  return outcomes as JobHandle[];
}

/**
 * Returns the text by whose size jobs are split into requests. Any metadata counts with one fixed size, so that a
 * repeated call with other metadata does not move a job to another position.
 */
function roomOf({ request, text }: Entry): string {
  return request.options?.meta ? withoutMeta(text) + roomForMeta : text;
}

async function enqueueBatch(api: Api, batch: Entry[], envelope: Envelope, stops: Stops): Promise<void> {
  const tries = new Tries();
  const texts = batch.map((entry) => (stops.check(entry.request) ? placeholder : entry.text));
  const call = {
    method: "POST",
    path: "/v1/jobs",
    body: `${texts.join("\n")}\n`,
    headers: { ...envelope.headers, ...jsonLines, "idempotency-key": envelope.key },
    signal: envelope.signal,
    read: (text: string) => readLines(text, batch.length),
  };
  const lines = await api.nodes.repeat(call, api.retryFor, tries).catch((error: unknown) => {
    // If all jobs have failed, the node answers with a single error that lists the first 20 of them.
    if (!(error instanceof ApiError) || error.errors.length === 0) throw error;
    const faults = new Map(error.errors.map(({ location, message }) => [location, message]));
    const common = { id: "", stops_group: !(error instanceof JobExists) };
    return batch.map((_, i): Stored => ({ ...common, error: faults.get(`line ${i + 1}`) ?? error.detail }));
  });
  for (const [i, entry] of batch.entries()) {
    const line = lines[i] as Stored;
    const held = stops.check(entry.request);
    if (!line.error) {
      entry.outcome = handleOf(api, entry.request, line);
    } else if (held) {
      entry.outcome = held;
    } else if (line.queue_full) {
      entry.outcome = new QueueFull(line.error);
    } else if (tries.uncertain && entry.request.options?.id) {
      // An earlier try may have stored this job, but a line does not give the type of its error. A call for this
      // job alone tells whether the error means that the job exists.
      entry.outcome = await enqueueOne(api, entry.request, envelope, { tries }).catch((error: unknown) => {
        if (error instanceof ApiError) return error;
        throw error;
      });
    } else {
      entry.outcome = new KelpieError(line.error);
    }
    if (entry.outcome instanceof Error && (line.stops_group || line.queue_full)) {
      stops.fail(entry.request, entry.outcome);
    }
  }
}

async function encodeWithinLimit(request: JobRequest): Promise<string> {
  return withinLimit(await encodeJob(request));
}

function handleOf<Result>(api: Api, request: JobRequest<Result>, stored: Stored): JobHandle<Result> {
  const { options = {}, definition } = request;
  let notKept: string | undefined;
  const isKept = definition?.keepsResult === false ? options.keepResult : keepsResult(options);
  if (!isKept) notKept = "enqueue it with keepResult";
  else if (stored.not_kept) notKept = "it has the unique key, and had started without keepResult";
  return new JobHandle(api, queueOf(options), stored.id, { duplicate: stored.duplicate, notKept, definition });
}
