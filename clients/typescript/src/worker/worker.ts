import type { Kelpie } from "../client.js";
import type { Definition } from "../definition.js";
import { type Handler, Handlers, type Middleware } from "./handlers.js";
import { exitFor, exitSoon, listenForSignals } from "./process.js";
import { Session } from "./session.js";
import { type Settings, settingsOf, type WorkerOptions } from "./settings.js";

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
  #signalled = false;

  constructor(kelpie: Kelpie, options: WorkerOptions = {}) {
    if (typeof kelpie?.connection !== "function") throw new TypeError("the first argument must be a Kelpie");
    this.#kelpie = kelpie;
    this.#settings = settingsOf(options);
    this.handlers = new Handlers(this.#settings.onError, this.#settings.logger);
  }

  /** Adds a middleware. The first one is the outermost. */
  use(middleware: Middleware): this {
    this.#checkIdle();
    this.handlers.use(middleware);
    return this;
  }

  /** Sets the handler of a kind. It can throw Discard, RetryIn or Snooze; any other error fails the attempt. */
  handle<Data, Result>(job: Definition<Result, Data>, handler: NoInfer<Handler<Data, Result>>): this {
    this.#checkIdle();
    this.handlers.add(job, handler);
    return this;
  }

  /** Runs jobs until SIGTERM, SIGINT or `close()`, and resolves when the worker has drained. */
  async run(): Promise<void> {
    this.#checkIdle();
    if (this.handlers.kinds().length === 0) throw new TypeError("the worker has no handler: call handle() first");
    const { manageProcess, logger } = this.#settings;
    const session = new Session(this.#kelpie.connection(), this.handlers, this.#settings);
    const onSignal = (force: boolean): void => {
      this.#signalled = true;
      session.close(force);
    };
    const stopListening = manageProcess ? listenForSignals(onSignal) : undefined;
    this.#running = { session, drained: session.run() };
    await this.#running.drained;
    this.#running = undefined;
    stopListening?.();

    if (session.failure) {
      if (!manageProcess) throw session.failure;
      logger.error(`the worker cannot go on: ${session.failure.message}`);
      exitFor(session.failure);
    }
    if (session.abandoned && this.#signalled) exitSoon();
  }

  /**
   * Takes no more jobs, and waits for the running ones up to `shutdownTimeout`. Then, or with force at
   * once, it stops their handlers and returns the jobs to their queues.
   */
  async close({ force = false }: { force?: boolean | undefined } = {}): Promise<void> {
    this.#running?.session.close(force);
    await this.#running?.drained;
  }

  #checkIdle(): void {
    if (this.#running) throw new TypeError("the worker runs already");
  }
}
