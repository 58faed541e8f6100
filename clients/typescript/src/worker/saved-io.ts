// Sends a job's reads and saves to the nodes, and turns each reply into a SavedAnswer for saved.ts.
//
// An outage should not fail a long job. For example, if Redis is down for 20 s while a handler awaits `job.save`,
// the request is retried until a node accepts it, and the handler only sees a slow save.

import { BadInput, TooLarge } from "../errors.js";
import { parseJson } from "../json.js";
import { failed, type Nodes, Tries } from "../nodes.js";
import type { Attempt, JobIo } from "./attempt.js";
import type { StopReason } from "./job.js";
import { isHalfOver } from "./move.js";
import { postponed } from "./outcome.js";
import type { CallSaved, Stored, Write } from "./saved.js";
import type { Logger } from "./settings.js";

/**
 * @internal Tells the rest of the worker what the reply to a read or save has revealed. `serial` identifies the
 * attempt.
 */
export interface SavedEvents {
  /** A node has said that the handler must stop. */
  stop(serial: number, reason: StopReason): void;
  /** The job has saved a new value. */
  advance(serial: number): void;
  /** The job's timeout was restarted `ago` milliseconds ago. */
  renew(serial: number, ago: number): void;
}

interface Reply extends Stored {
  status: "ok" | "cancelled" | "lost";
  /** True if the saved value differs from the previous value with that name. */
  new?: boolean;
  /** True if the node that gave the job to this worker is draining or stopping. */
  move?: boolean;
  /** Present if the save has restarted the job's timeout. */
  deadline?: string;
  /** When the request was sent, by Date.now(). The worker adds this field. */
  sentAt: number;
}

/** The milliseconds for the last try of a stopped handler. A request in flight may take as long again. */
const lastTry = 500;
const warnEvery = 30_000;

/**
 * @internal Returns the function through which attempts read and save values. That function retries until a node
 * answers or the handler is stopped.
 *
 * If a node rejects the value as invalid or too large, the answer contains a `refusal`, which a retry cannot cure.
 * Any other rejection, such as a refused token, is not the job's fault, so the job is snoozed for 2 s.
 */
export function savedFrom(nodes: Nodes, logger: Logger, events: SavedEvents): CallSaved {
  let warnedAt = Number.NEGATIVE_INFINITY;
  const warn = (job: Attempt, why: string): void => {
    if (performance.now() - warnedAt < warnEvery) return;
    warnedAt = performance.now();
    logger.warn(`job ${job.id} (${job.kind}) cannot reach its saved values now, and waits: ${why}`);
  };

  /** Sends the request to the nodes until one answers. After a stop it tries once more, and then returns `failed`. */
  async function ask(job: Attempt, body: string): Promise<Reply | typeof failed> {
    const call = { method: "POST", path: "/v1/lease/saved", body, askAll: true, read };
    for (const tries = new Tries(); ; await tries.pause(job.signal).catch(() => {})) {
      const isLast = job.stopped !== undefined;
      if (isLast) tries.deadline = performance.now() + lastTry;
      const sentAt = Date.now();
      const reply = await nodes.round(call, tries);
      if (reply !== failed) return { ...reply, sentAt };
      if (isLast) return failed;
      warn(job, tries.describe());
    }
  }

  return async (job, write) => {
    let reply: Reply | typeof failed = failed;
    try {
      reply = await ask(job, bodyOf(job, write));
    } catch (error) {
      const { message } = error as Error;
      if (error instanceof BadInput || error instanceof TooLarge) {
        const what = write ? `save ${write.name}: ` : "read the saved values: ";
        return { refusal: `cannot ${what}${message.replace(what, "")}` };
      }
      warn(job, message);
    }
    if (reply !== failed && reply.status !== "ok") {
      events.stop(job.serial, reply.status);
      return { stop: reply.status };
    }
    if (job.stopped) return { stop: job.stopped.reason };
    if (reply === failed) return { suspend: postponed };
    if (reply.new) events.advance(job.serial);
    if (!write) return { stored: reply };
    const answer = { isNew: reply.new, isNodeLeaving: reply.move };
    // The timeout restarts here only if the node has restarted it, and half of it is over by this worker's clock.
    if (!reply.deadline || !isHalfOver(job.times)) return answer;
    events.renew(job.serial, Date.now() - reply.sentAt);
    return { ...answer, renewedAt: reply.sentAt };
  };
}

/**
 * @internal Returns the function that logs the warnings of attempts. Each warning goes to the job's own log. The
 * worker's log gets at most one warning for each job kind and topic in 30 s, so that many jobs with the same
 * mistake do not flood it.
 */
export function warningsTo(logger: Logger): JobIo["warn"] {
  const warnedAt = new Map<string, number>();
  return (job, { topic, text }) => {
    job.log(`warning: ${text}`);
    const key = `${topic} ${job.kind}`;
    for (const [oldest, at] of warnedAt) {
      if (performance.now() - at < warnEvery) break;
      warnedAt.delete(oldest);
    }
    if (warnedAt.has(key)) return;
    warnedAt.set(key, performance.now());
    try {
      logger.warn(`job ${job.id} (${job.kind}): ${text}`);
    } catch {
      // A warning must not fail the job.
    }
  };
}

/** Returns the request body. Saves are numbered, so that a node can ignore a late copy of an earlier save. */
function bodyOf(job: Attempt, write: Write | undefined): string {
  const value = write ? `,"number":${++job.saves},"name":"${write.name}","value":${write.text}` : "";
  return `{"lease":${JSON.stringify(job.lease)}${value}}`;
}

/** Parses a reply. It throws if the reply has no known status, so that it does not pass for a successful save. */
function read(text: string): Reply {
  const reply = parseJson(text) as Reply;
  if (!["ok", "cancelled", "lost"].includes(reply?.status)) throw new Error("the answer has no status");
  return reply;
}
