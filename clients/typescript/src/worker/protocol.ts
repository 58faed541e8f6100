// A worker has two threads. The main one runs the handlers and counts the slots. The other one
// does the HTTP of leases: polls, heartbeats and results. So a handler that blocks the event loop
// loses no lease, not even that of a job which arrives meanwhile. The threads exchange these messages.

import type { MessagePort } from "node:worker_threads";
import type { Problem } from "../errors.js";
import type { Connection } from "../nodes.js";
import type { StopReason } from "./job.js";

export interface ThreadData {
  port: MessagePort;
  connection: Connection;
  name: string;
  queues: string[];
  kinds: string[];
  once: string[];
  concurrency: number;
  lease: number;
  heartbeat: number;
  durable: boolean;
}

/** A job in the answer to a poll. */
export interface LeasedJob {
  id: string;
  queue: string;
  kind: string;
  attempt: number;
  max_attempts: number;
  /** The worker has set `max_attempts` to 1, and the node does not know. */
  limited?: boolean;
  options?: Record<string, string>;
  due_at: string;
  deadline: string;
  lease: string;
  fence: number;
  suspect?: boolean;
  traceparent?: string;
  group?: string;
  order?: "strict" | "skip-dead";
  flow?: string;
  step?: string;
  inputs?: boolean;
  adds_to?: string[];
  payload?: unknown;
  payload_base64?: string;
}

export interface Poll {
  max: number;
  suspects: boolean;
}

export interface Report {
  progress?: { percent: number; text: string };
  log?: string;
}

/** The fields of a settlement without its lease, as JSON without braces. */
export type Outcome = string;

export type ToThread =
  /** `outcomes` belong to `leases`. Each poll gets one "jobs", perhaps an empty one. */
  | { type: "work"; leases: string[]; outcomes: Outcome[]; poll: Poll | undefined }
  | { type: "report"; lease: string; report: Report }
  /** End the open poll. */
  | { type: "close" }
  /** Answer "finished" when all outcomes are settled. */
  | { type: "finish" };

export type FromThread =
  /** The body of the answer: text passes between threads faster than objects. */
  | { type: "jobs"; text: string }
  | { type: "stop"; lease: string; reason: StopReason }
  | { type: "warning"; text: string }
  /** The worker cannot go on. */
  | { type: "refused"; problem: Problem }
  | { type: "finished" };

/** The most leases in one call. */
export const maxLeases = 100;
