import { hostname } from "node:os";
import { type Duration, millis } from "../duration.js";
import { checkNames } from "../options.js";
import type { ErrorHook } from "./handlers.js";

/** console, pino and winston fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

export interface WorkerOptions {
  /** How many jobs run at a time. Default 10. */
  concurrency?: number | undefined;
  /** Default: the queues of the definitions that have a handler. */
  queues?: readonly string[] | undefined;
  /** Learns of each failed attempt. Default: a line in the log. */
  onError?: ErrorHook | undefined;
  /** Default: lines on stderr. */
  logger?: Logger | undefined;
  /** The name in the dashboard. Each worker needs its own. Default HOST:PID. */
  name?: string | undefined;
  /** How long the jobs of a silent worker stay with it, from 1 s to 1 hour. Default 10 s. */
  lease?: Duration | undefined;
  /** The time between heartbeats. Default 1 s, or a third of a shorter lease. */
  heartbeat?: Duration | undefined;
  /** Jobs stay with the worker when the node that leased them stops or dies. Default true. */
  durable?: boolean | undefined;
  /** How long handlers may run on after a signal or `close()`. Default 25 s. */
  shutdownTimeout?: Duration | undefined;
  /** How long a handler may ignore its stop before its slot counts as stuck. Default 10 s. */
  stuckTimeout?: Duration | undefined;
  /**
   * By default the worker listens for SIGTERM and SIGINT, and ends the process if it cannot go on.
   * With false it does neither: you call `close()`, and `run()` rejects instead.
   */
  manageProcess?: boolean | undefined;
}

/** @internal */
export interface Settings {
  concurrency: number;
  queues: readonly string[] | undefined;
  onError: ErrorHook | undefined;
  logger: Logger;
  name: string;
  lease: number;
  heartbeat: number;
  durable: boolean;
  shutdownTimeout: number;
  stuckTimeout: number;
  manageProcess: boolean;
}

const print = (message: string): void => console.error(`kelpie: ${message}`);
let workers = 0; // of this process

/** @internal Fills in the defaults, and throws a TypeError that names all mistakes. */
export function settingsOf(options: WorkerOptions): Settings {
  const lease = millis("lease", options.lease ?? 10_000);
  const settings: Settings = {
    concurrency: options.concurrency ?? 10,
    queues: options.queues,
    onError: options.onError,
    logger: options.logger ?? { info: print, warn: print, error: print },
    name: options.name ?? `${hostname().slice(0, 80)}:${process.pid}${++workers > 1 ? `:${workers}` : ""}`,
    lease,
    heartbeat: millis("heartbeat", options.heartbeat ?? Math.min(1000, lease / 3)),
    durable: options.durable ?? true,
    shutdownTimeout: millis("shutdownTimeout", options.shutdownTimeout ?? 25_000),
    stuckTimeout: millis("stuckTimeout", options.stuckTimeout ?? 10_000),
    manageProcess: options.manageProcess ?? true,
  };
  checkNames(options, settings);
  const { concurrency, heartbeat, queues } = settings;
  const faults = [
    !(Number.isInteger(concurrency) && concurrency > 0) && `concurrency ${concurrency}: must be a whole number from 1`,
    (lease < 1000 || lease > 3_600_000) && `lease ${lease} ms: must be 1 s to 1 hour`,
    (heartbeat < 1 || heartbeat > lease / 2) && `heartbeat ${heartbeat} ms: must be 1 ms to half of the lease`,
    queues !== undefined && !(Array.isArray(queues) && queues.length > 0) && "queues: must be a list of names",
  ].filter(Boolean);
  if (faults.length > 0) throw new TypeError(faults.join("; "));
  return settings;
}
