import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import { type Duration, millis } from "../duration.js";
import { checkNames } from "../options.js";
import type { ErrorHook } from "./handlers.js";
import type { Address } from "./protocol.js";

/** console, pino and winston fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

export interface WorkerOptions {
  /** How many jobs run at a time. Default 10. */
  concurrency?: number | undefined;
  /**
   * A list of queues that share `concurrency`, or the concurrency of each one: `{ thumbs: 3, video: 1 }`.
   * Default: the queues of the definitions that have a handler.
   */
  queues?: readonly string[] | Readonly<Record<string, number>> | undefined;
  /** With short jobs the worker takes up to 20 ms of work more than it has slots for. Default true. */
  ahead?: boolean | undefined;
  /** Learns of each failed attempt, and of an error that a job leaves uncaught. Default: a line in the log. */
  onError?: ErrorHook | undefined;
  /** Default: lines on stderr. */
  logger?: Logger | undefined;
  /** The name in the dashboard. Each worker needs its own. Default HOST:PID:NUMBER, with a random number. */
  name?: string | undefined;
  /** How long the jobs of a silent worker stay with it, from 1 s to 1 hour. Default 10 s. */
  lease?: Duration | undefined;
  /** The time between heartbeats. Default 1 s, or a third of a shorter lease. */
  heartbeat?: Duration | undefined;
  /** Jobs stay with the worker when the node that leased them stops or dies. Default true. */
  durable?: boolean | undefined;
  /** How long handlers may run on after a signal or `close()`. Default 25 s. */
  shutdownTimeout?: Duration | undefined;
  /**
   * How long a handler may ignore its stop before its slot counts as stuck. After an uncaught error the slot is
   * freed instead. Default 10 s.
   */
  stuckTimeout?: Duration | undefined;
  /**
   * By default the worker listens for SIGTERM and SIGINT, and ends the process if it cannot go on. An uncaught
   * error of a running handler fails its attempt. After any other, the running jobs finish before the process ends.
   * With false it does none of this: you call `close()`, and `run()` rejects instead.
   */
  manageProcess?: boolean | undefined;
  /** Report readiness, the watchdog and a stop to systemd. Default: true if KELPIE_SYSTEMD is 1. */
  systemd?: boolean | undefined;
  /** Serve /livez and /readyz at this HOST:PORT. Default: KELPIE_HEALTH, or "off". */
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

const print = (message: string): void => console.error(`kelpie: ${message}`);

/** Containers can share both the host name and the process id. Nodes find the host only before numbers. */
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
