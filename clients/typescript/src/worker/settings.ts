// The options of a worker, with their defaults. They are checked when the worker is created, so that a mistake
// shows as a TypeError at the start, and not while jobs run.

import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import { type Duration, millis } from "../duration.js";
import { checkNames } from "../options.js";
import type { ErrorHook } from "./handlers.js";
import { print } from "./log-queue.js";
import type { Address } from "./protocol.js";

/** Receives the worker's log messages. `console`, pino and winston all fit this interface. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

/** The options of `new Worker()`. */
export interface WorkerOptions {
  /** The maximum number of jobs that run at a time. Default 10. */
  concurrency?: number | undefined;
  /**
   * The queues to take jobs from. Pass an array of queues that share `concurrency`, or an object with a separate
   * concurrency for each queue, such as `{ thumbs: 3, video: 1 }`. Default: the queues of all definitions that have
   * a handler.
   */
  queues?: readonly string[] | Readonly<Record<string, number>> | undefined;
  /**
   * Prefetches a few jobs while jobs are very short, so that the worker does not wait for the network. Default
   * true.
   */
  ahead?: boolean | undefined;
  /** Called for each failed attempt, and for an error that a job leaves uncaught. Default: the error is logged. */
  onError?: ErrorHook | undefined;
  /** Receives the worker's log messages. Default: they go to stderr, and are buffered or dropped while it is blocked. */
  logger?: Logger | undefined;
  /** The worker's name in the dashboard. It must be unique. Default HOST:PID:NUMBER, with a random number. */
  name?: string | undefined;
  /**
   * How long the worker keeps its jobs without a heartbeat. If the worker is killed, its jobs run again after this
   * time. From 1 s to 1 hour. Default 10 s.
   */
  lease?: Duration | undefined;
  /**
   * The interval between heartbeats. At most half of `lease`. Default 1 s, or a third of `lease` if that is
   * shorter.
   */
  heartbeat?: Duration | undefined;
  /** Lets the worker keep its running jobs if the server that handed them out stops or crashes. Default true. */
  durable?: boolean | undefined;
  /** How long a shutdown (SIGTERM, SIGINT or `close()`) waits for running handlers. Default 25 s. */
  shutdownTimeout?: Duration | undefined;
  /**
   * How long a handler may keep running after `job.signal` has aborted, before it counts as stuck. A stuck handler
   * still counts toward the concurrency, and if stuck handlers use all of it, that is a fatal error. A handler that
   * was stopped by an uncaught error is abandoned after this time instead. Default 10 s.
   */
  stuckTimeout?: Duration | undefined;
  /**
   * Lets the worker manage the process. Default true, which means:
   * - It shuts down at SIGTERM and SIGINT, and exits the process after a fatal error.
   * - An uncaught error from a running handler fails that attempt.
   * - After any other uncaught error, the running jobs finish, and then the process exits.
   *
   * With false it does none of this: call `close()` yourself, and `run()` rejects after a fatal error.
   */
  manageProcess?: boolean | undefined;
  /** Sends readiness, watchdog and stopping notifications to systemd. Default: true if KELPIE_SYSTEMD is 1. */
  systemd?: boolean | undefined;
  /** The HOST:PORT at which to serve the health checks /livez and /readyz. Default: KELPIE_HEALTH, or "off". */
  health?: string | undefined;
}

/** @internal */
export interface Settings {
  concurrency: number;
  queues: WorkerOptions["queues"];
  ahead: boolean;
  onError: ErrorHook | undefined;
  logger: Logger;
  name: string;
  lease: number;
  heartbeat: number;
  durable: boolean;
  shutdownTimeout: number;
  stuckTimeout: number;
  manageProcess: boolean;
  systemd: boolean;
  health: Address | undefined;
}

/**
 * Returns HOST:PID:NUMBER. The random number is needed because containers can share both the host name and the process
 * id. It has only digits, because a node finds the host by cutting numbers off the end of the name.
 */
function defaultName(): string {
  return `${hostname().slice(0, 80)}:${process.pid}:${randomInt(10_000_000, 100_000_000)}`;
}

/** @internal */
export function concurrencyFault(name: string, slots: number): string | false {
  return !(Number.isInteger(slots) && slots > 0) && `${name} ${slots}: must be a whole number from 1`;
}

/** @internal Returns the queues that have slots of their own. */
export function ownConcurrency(queues: Settings["queues"]): [queue: string, slots: number][] {
  return typeof queues === "object" && queues && !Array.isArray(queues) ? Object.entries(queues) : [];
}

function addressOf(text: string): Address | undefined {
  const [, host, v6, port] = /^(?:([\w.-]*)|\[([\w:.%-]+)\]):(\d+)$/.exec(text) ?? [];
  return Number(port) <= 65_535 ? { host: host || v6, port: Number(port) } : undefined;
}

/** @internal Fills in the defaults, and throws a TypeError that names all mistakes. */
export function settingsOf(options: WorkerOptions): Settings {
  const lease = millis("lease", options.lease ?? 10_000);
  const health = (options.health ?? process.env.KELPIE_HEALTH) || "off";
  const settings: Settings = {
    concurrency: options.concurrency ?? 10,
    queues: options.queues,
    ahead: options.ahead ?? true,
    onError: options.onError,
    logger: options.logger ?? { info: print, warn: print, error: print },
    name: options.name ?? defaultName(),
    lease,
    heartbeat: millis("heartbeat", options.heartbeat ?? Math.min(1000, lease / 3)),
    durable: options.durable ?? true,
    shutdownTimeout: millis("shutdownTimeout", options.shutdownTimeout ?? 25_000),
    stuckTimeout: millis("stuckTimeout", options.stuckTimeout ?? 10_000),
    manageProcess: options.manageProcess ?? true,
    systemd: options.systemd ?? process.env.KELPIE_SYSTEMD === "1",
    health: addressOf(health),
  };
  checkNames(options, settings);
  const { concurrency, heartbeat, queues } = settings;
  const own = ownConcurrency(queues);
  const faults = [
    concurrencyFault("concurrency", concurrency),
    typeof settings.ahead !== "boolean" && "ahead: must be true or false",
    typeof (options.systemd ?? true) !== "boolean" && "systemd: must be true or false",
    health !== "off" && !settings.health && `health or KELPIE_HEALTH ${health}: must be HOST:PORT or off`,
    (lease < 1000 || lease > 3_600_000) && `lease ${lease} ms: must be 1 s to 1 hour`,
    (heartbeat < 1 || heartbeat > lease / 2) && `heartbeat ${heartbeat} ms: must be 1 ms to half of the lease`,
    queues !== undefined &&
      (typeof queues !== "object" || Object.keys(queues ?? {}).length === 0) &&
      "queues: must be a list of names, or an object with the concurrency of each queue",
    ...own.map(([queue, slots]) => concurrencyFault(`queues.${queue}`, slots)),
    own.length > 0 && options.concurrency !== undefined && "concurrency: leave it out if each queue has its own",
  ].filter(Boolean);
  if (faults.length > 0) throw new TypeError(faults.join("; "));
  return settings;
}
