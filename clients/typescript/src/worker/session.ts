import { after } from "../duration.js";
import { errorOf, KelpieError } from "../errors.js";
import { parseJson } from "../json.js";
import { type Connection, Nodes } from "../nodes.js";
import { socketTransport } from "../socket-transport.js";
import type { Definitions } from "./definitions.js";
import { inputsFrom, type ReadInputs } from "./flow-io.js";
import type { Handlers } from "./handlers.js";
import { Attempt } from "./job.js";
import { Link } from "./link.js";
import { type FromThread, type LeasedJob, maxLeases, type Outcome, type Report } from "./protocol.js";
import type { Settings } from "./settings.js";
import { Slots } from "./slots.js";

const stopGrace = 1000; // for the finally blocks of handlers, after the shutdown timeout

/** One run of a worker: it fills free slots until it is closed, and then drains. */
export class Session {
  /** Why the worker could not go on. */
  failure: Error | undefined;
  /** Handlers still run, although their jobs were given up. */
  abandoned = false;
  readonly #settings: Settings;
  readonly #requestTimeout: number;
  readonly #slots: Slots;
  readonly #link: Link;
  readonly #definitions: Definitions;
  readonly #readInputs: ReadInputs;
  #leases: string[] = []; // that have ended since the last flush
  #outcomes: Outcome[] = [];
  #flushDue = false;
  #polling = false;
  #closing = false;
  #forced = false;
  #finished = false; // the thread has settled everything, or has died
  #wake: (() => void) | undefined;

  constructor(connection: Connection, handlers: Handlers, settings: Settings) {
    const { name, concurrency, lease, heartbeat, durable, logger } = settings;
    const queues = [...(settings.queues ?? handlers.queues())];
    const kinds = handlers.kinds();
    this.#settings = settings;
    this.#definitions = handlers.definitions;
    this.#requestTimeout = connection.requestTimeout;
    this.#readInputs = inputsFrom(new Nodes(connection, socketTransport(connection)), logger);
    this.#slots = new Slots(handlers, settings, {
      ended: (ended, outcome) => {
        this.#leases.push(ended);
        this.#outcomes.push(outcome);
        this.#flushSoon();
      },
      allStuck: () => this.#fail(new KelpieError("all slots are stuck in handlers that ignore job.signal"), true),
    });
    this.#link = new Link(
      { connection, name, queues, kinds, once: handlers.definitions.once, concurrency, lease, heartbeat, durable },
      (message) => this.#receive(message),
      (error) => {
        this.#finished = true;
        this.#polling = false;
        this.#fail(error, true);
      },
    );
    logger.info(`worker ${name} runs ${concurrency} jobs at a time from ${queues.join(", ")}`);
  }

  /** Resolves when the worker has drained. */
  async run(): Promise<void> {
    const { shutdownTimeout, logger } = this.#settings;
    const slots = this.#slots;
    const idle = (): boolean => slots.taken === 0 && !this.#polling;
    this.#flush();
    await this.#until(() => this.#closing);

    const deadline = performance.now() + shutdownTimeout;
    if (slots.taken > 0) logger.info(`worker stops; it waits up to ${shutdownTimeout} ms for ${slots.taken} jobs`);
    await this.#until(() => idle() || this.#forced, shutdownTimeout);

    slots.stopAll();
    await this.#until(idle, stopGrace);
    this.abandoned = slots.taken > 0;
    slots.abandon();

    this.#flush();
    this.#link.send({ type: "finish" });
    await this.#until(() => this.#finished || this.#forced, deadline - performance.now());
    await this.#until(() => this.#finished, this.#requestTimeout);
    if (!this.#finished) logger.warn("no node has taken the last results; their jobs will run again");
    await this.#link.close();
  }

  /** Takes no more jobs. With force it does not wait for handlers. */
  close(force: boolean): void {
    this.#forced ||= force;
    if (!this.#closing) this.#link.send({ type: "close" });
    this.#closing = true;
    this.#slots.releaseUnstarted();
    this.#wake?.();
  }

  #fail(error: Error, force: boolean): void {
    this.failure ??= error;
    this.close(force);
  }

  #receive(message: FromThread): void {
    switch (message.type) {
      case "jobs":
        this.#start(parseJson(message.text) as LeasedJob[]);
        break;
      case "stop":
        this.#slots.stop(message.lease, message.reason);
        break;
      case "warning":
        this.#settings.logger.warn(message.text);
        break;
      case "refused":
        this.#fail(errorOf(message.problem), false);
        break;
      case "finished":
        this.#finished = true;
        this.#wake?.();
    }
  }

  #start(jobs: LeasedJob[]): void {
    this.#polling = false;
    for (const job of jobs) {
      this.#slots.reserve(new Attempt(this.#definitions.apply(job), this.#report, this.#readInputs));
    }
    if (this.#closing) this.#slots.releaseUnstarted();
    for (const job of jobs) {
      this.#link.catchUp(); // the job may have been stopped while a handler blocked
      this.#slots.start(job.lease);
    }
    this.#flushSoon();
  }

  readonly #report = (lease: string, report: Report): void => this.#link.send({ type: "report", lease, report });

  /** All jobs that end in one turn of the event loop share a message, and their slots a poll. */
  #flushSoon(): void {
    if (this.#flushDue) return;
    this.#flushDue = true;
    setImmediate(() => this.#flush());
  }

  #flush(): void {
    this.#flushDue = false;
    const max =
      this.#polling || this.#closing ? 0 : Math.min(this.#settings.concurrency - this.#slots.taken, maxLeases);
    const poll = max > 0 ? { max, suspects: !this.#slots.hasSuspect } : undefined;
    if (poll || this.#leases.length > 0) {
      this.#link.send({ type: "work", leases: this.#leases, outcomes: this.#outcomes, poll });
      this.#polling ||= max > 0;
      this.#leases = [];
      this.#outcomes = [];
    }
    this.#wake?.();
  }

  /** Waits until a condition holds, or the time is over. */
  #until(done: () => boolean, ms?: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#wake = undefined;
        resolve();
      };
      const timer = ms === undefined ? undefined : after(Math.max(ms, 0), end);
      this.#wake = () => done() && end();
      this.#wake();
    });
  }
}
