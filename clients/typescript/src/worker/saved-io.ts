// The calls of a worker that read and save the values of its jobs.

import { BadInput, TooLarge } from "../errors.js";
import { parseJson } from "../json.js";
import { failed, type Nodes, Tries } from "../nodes.js";
import type { Attempt, JobIo } from "./attempt.js";
import type { StopReason } from "./job.js";
import { isHalfOver } from "./move.js";
import { postponed } from "./outcome.js";
import type { CallSaved, Stored, Write } from "./saved.js";
import type { Logger } from "./settings.js";

/** @internal */
export interface SavedEvents {
  /** A node has said that the handler must stop. */
  stop(lease: string, reason: StopReason): void;
  /** The job has saved a new value. */
  advance(lease: string): void;
  /** Its timeout has started again so many milliseconds ago. */
  renew(lease: string, ago: number): void;
}

interface Reply extends Stored {
  status: "ok" | "cancelled" | "lost";
  new?: boolean;
  /** The node of the lease drains or stops. */
  move?: boolean;
  /** The save has started the timeout again. */
  deadline?: string;
  /** By Date.now(). It is not from the node. */
  sentAt: number;
}

const lastTry = 500; // for a stopped handler; the request may take as long again
const warnEvery = 30_000;

/** @internal It repeats a call until a node answers or the handler is stopped. */
export function savedFrom(nodes: Nodes, logger: Logger, events: SavedEvents): CallSaved {
  let warnedAt = Number.NEGATIVE_INFINITY;
  const warn = (job: Attempt, why: string): void => {
    if (performance.now() - warnedAt < warnEvery) return;
    warnedAt = performance.now();
    logger.warn(`job ${job.id} (${job.kind}) cannot reach its saved values now, and waits: ${why}`);
  };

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
      events.stop(job.lease, reply.status);
      return { stop: reply.status };
    }
    if (job.stopped) return { stop: job.stopped.reason };
    if (reply === failed) return { suspend: postponed };
    if (reply.new) events.advance(job.lease);
    if (!write) return { stored: reply };
    const answer = { isNew: reply.new, isNodeLeaving: reply.move };
    if (!reply.deadline || !isHalfOver(job.times)) return answer;
    events.renew(job.lease, Date.now() - reply.sentAt);
    return { ...answer, renewedAt: reply.sentAt };
  };
}

/** @internal The log of the job gets each warning. The worker's log gets one of a kind and topic in 30 s. */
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

/** The number lets a node ignore a late copy of an earlier save. */
function bodyOf(job: Attempt, write: Write | undefined): string {
  const value = write ? `,"number":${++job.saves},"name":"${write.name}","value":${write.text}` : "";
  return `{"lease":${JSON.stringify(job.lease)}${value}}`;
}

function read(text: string): Reply {
  const reply = parseJson(text) as Reply;
  if (!["ok", "cancelled", "lost"].includes(reply?.status)) throw new Error("the answer has no status");
  return reply;
}
