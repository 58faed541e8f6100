import type { Kelpie } from "../client.js";
import type { Definition } from "../definition.js";
import type { Meta } from "../meta.js";
import { warnOfNames } from "../options.js";
import { type Handler, Handlers, type Middleware, type ResumableHandler, type WritingHandler } from "./handlers.js";
import type { Job } from "./job.js";
import { Lane } from "./lane.js";
import type { ManyHandler, ManyOptions } from "./many.js";
import { exitFor, exitIfAbandoned, type Managed, manage } from "./process.js";
import type { HandleOptions } from "./retry-on.js";
import { Session } from "./session.js";
import { concurrencyFault, ownConcurrency, type Settings, settingsOf, type WorkerOptions } from "./settings.js";

/**
 * Runs jobs. A job runs at least once, so write handlers that can run twice.
 *
 *     await new Worker(kelpie, { concurrency: 20 }).handle(resize, ({ file }, job) => shrink(file, job.signal)).run();
 */
export class Worker {
  /** @internal For the test helper. */
  readonly handlers: Handlers;
  readonly #kelpie: Kelpie;
  readonly #settings: Settings;
  #running: { session: Session; drained: Promise<void> } | undefined;
  readonly #concurrency = new Map<string, number>(); // from setConcurrency
  #paused = false;

  constructor(kelpie: Kelpie, options: WorkerOptions = {}) {
    if (typeof kelpie?.connection !== "function") throw new TypeError("the first argument must be a Kelpie");
    this.#kelpie = kelpie;
    this.#settings = settingsOf(options);
    this.handlers = new Handlers(this.#settings.onError, this.#settings.logger);
  }

  /** Adds a middleware. The first one is the outermost. */
  use(middleware: (job: Job & { readonly meta: Meta }, next: () => Promise<unknown>) => unknown): this;
  use(middleware: Middleware): this;
  use(middleware: (job: never, next: () => Promise<unknown>) => unknown): this {
    this.#checkIdle();
    this.handlers.use(middleware as Middleware);
    return this;
  }

  /** Sets the handler of a kind. It can throw Discard, RetryIn or Snooze; any other error fails the attempt. */
  handle<Data, Result>(
    job: Definition<Result, Data>,
    handler: NoInfer<WritingHandler<Data, Result>>,
    options?: HandleOptions,
  ): this;
  handle<Data, Result>(
    job: Definition<Result, Data>,
    handler: NoInfer<ResumableHandler<Data, Result>>,
    options?: HandleOptions,
  ): this;
  handle<Data, Result>(
    job: Definition<Result, Data>,
    handler: NoInfer<Handler<Data, Result>>,
    options?: HandleOptions,
  ): this;
  /** The default export of the module is the handler. It runs in a thread, which a time-out or another stop ends. */
  handle(job: Definition, module: URL, options?: HandleOptions): this;
  handle(job: Definition, handler: WritingHandler<never, unknown> | URL, options: HandleOptions = {}): this {
    this.#checkIdle();
    this.handlers.add(job, handler, options);
    return this;
  }

  /**
   * Sets a handler that gets up to `size` jobs of a kind in one call. Each job keeps its own slot, timeout,
   * middleware and outcome. A job runs its last attempt alone.
   *
   *     worker.handleMany(record, { size: 100 }, (jobs, { signal }) => insert(jobs.map((job) => job.data), signal));
   */
  handleMany<Data, Result>(
    job: Definition<Result, Data>,
    options: ManyOptions,
    handler: NoInfer<ManyHandler<Data, Result>>,
  ): this {
    this.#checkIdle();
    this.handlers.addMany(job, options, handler);
    return this;
  }

  /** Runs jobs until SIGTERM, SIGINT or `close()`, and resolves when the worker has drained. */
  async run(): Promise<void> {
    this.#checkIdle();
    if (this.handlers.kinds().length === 0) throw new TypeError("the worker has no handler: call handle() first");
    const { manageProcess, logger } = this.#settings;
    this.#warnOfQueues();
    const session = new Session(this.#kelpie.connection(), this.handlers, this.#settings, this.#lanes());
    if (this.#paused) void session.pause();
    const drained = session.run();
    this.#running = { session, drained };
    const managed: Managed = {
      close: (force) => session.close(force),
      closeAfter: (error) => session.closeAfter(error),
      failAttempt: (job, error, source) => session.failAttempt(job, error, source),
      report: (error, job) => session.reportUncaught(error, job),
      logger,
      drained,
    };
    await (manageProcess ? manage(managed) : drained);
    this.#running = undefined;

    if (session.failure) {
      if (!manageProcess) throw session.failure;
      logger.error(`the worker cannot go on: ${session.failure.message}`);
      await exitFor(session.failure);
    }
    if (manageProcess) exitIfAbandoned(session.abandoned);
  }

  /** Takes no more jobs until `resume()`, and resolves when the running ones have ended. It works before `run()` too. */
  async pause(): Promise<void> {
    this.#paused = true;
    await this.#running?.session.pause();
  }

  resume(): void {
    this.#paused = false;
    this.#running?.session.resume();
  }

  /** Changes how many jobs of a queue run at a time. It stops no handler. The queue must have slots of its own. */
  setConcurrency(queue: string, concurrency: number): void {
    const fault = concurrencyFault("concurrency", concurrency);
    if (fault) throw new TypeError(fault);
    const at = this.#lanes().findIndex(({ queues }) => queues.length === 1 && queues[0] === queue);
    if (at < 0) throw new TypeError(`queue ${queue}: has no slots of its own; set queues: { "${queue}": 1 }`);
    this.#concurrency.set(queue, concurrency);
    this.#running?.session.setConcurrency(at, concurrency);
  }

  /** A producer may choose another queue than the definition, so this is no error. */
  #warnOfQueues(): void {
    const defined = this.handlers.queues();
    const polled = this.#lanes().flatMap(({ queues }) => queues.map((queue) => queue.replace(/-\dof8$/, "")));
    const unknown = polled.filter((queue) => !defined.includes(queue));
    const unserved = defined.filter((queue) => queue !== "default" && !polled.includes(queue));
    if (unknown.length === 0 || unserved.length === 0) return;
    this.#settings.logger.warn(
      `no definition has the queue ${unknown.join(", ")}, and the worker does not serve ${unserved.join(", ")}; check the option queues`,
    );
  }

  #lanes(): Lane[] {
    const { queues = this.handlers.queues(), concurrency } = this.#settings;
    const lane = (names: string[], slots: number): Lane =>
      new Lane(names, (names.length === 1 && this.#concurrency.get(names[0] as string)) || slots);
    if (Array.isArray(queues)) return [lane([...queues], concurrency)];
    return ownConcurrency(queues).map(([queue, slots]) => lane([queue], slots));
  }

  /**
   * Takes no more jobs, and waits for the running ones up to `shutdownTimeout`. Then, or with force at
   * once, it stops their handlers and returns the jobs to their queues.
   */
  async close(options: { force?: boolean | undefined } = {}): Promise<void> {
    const { force = false, ...others } = options;
    warnOfNames("close", others, ["force"]);
    this.#running?.session.close(force);
    await this.#running?.drained;
  }

  #checkIdle(): void {
    if (this.#running) throw new TypeError("the worker runs already");
  }
}
