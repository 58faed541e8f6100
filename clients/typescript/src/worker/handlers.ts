import { AsyncLocalStorage } from "node:async_hooks";
import { type Definition, validate } from "../definition.js";
import { queueOf } from "../options.js";
import { Discard, Snooze } from "../outcomes.js";
import { handlerTrace } from "../trace.js";
import { Definitions } from "./definitions.js";
import type { Attempt, Job } from "./job.js";
import { completed, headline, interrupted, repeated, thrown, withAdded } from "./outcome.js";
import type { Outcome } from "./protocol.js";
import type { Logger } from "./settings.js";

export type Handler<Data, Result> = (data: Data, job: Job<Data>) => Result | Promise<Result>;

/** Runs around each handler. `next` resolves with the handler's result, or rejects with its error. */
export type Middleware = (job: Job, next: () => Promise<unknown>) => unknown;

/** Learns of each failed attempt. The worker does not wait for it. */
export type ErrorHook = (error: unknown, job: Job) => unknown;

interface Route {
  definition: Definition;
  handler: Handler<never, unknown>;
}

/** Its message is not logged, because a schema may quote the payload. */
class BadPayload extends Discard {
  override name = "BadPayload";
}

const traces = new AsyncLocalStorage<string>();

/** @internal Runs one attempt: schema, middleware, handler and result. Workers and the test helper share it. */
export class Handlers {
  readonly definitions: Definitions;
  readonly #routes = new Map<string, Route>();
  readonly #middleware: Middleware[] = [];
  readonly #onError: ErrorHook | undefined;
  readonly #logger: Logger;

  constructor(onError: ErrorHook | undefined, logger: Logger) {
    this.definitions = new Definitions(logger);
    this.#onError = onError;
    this.#logger = logger;
    handlerTrace.current = () => traces.getStore();
  }

  use(middleware: Middleware): void {
    if (typeof middleware !== "function") throw new TypeError("middleware: must be a function");
    this.#middleware.push(middleware);
  }

  add(definition: Definition, handler: Route["handler"]): void {
    if (!definition?.kind) throw new TypeError("job: must come from defineJob");
    if (typeof handler !== "function") throw new TypeError(`handler of ${definition.kind}: must be a function`);
    if (this.#routes.has(definition.kind)) throw new TypeError(`kind ${definition.kind}: has a handler already`);
    this.#routes.set(definition.kind, { definition, handler });
    this.definitions.add(definition.kind, definition.options);
  }

  kinds(): string[] {
    return [...this.#routes.keys()];
  }

  queues(): string[] {
    return [...new Set([...this.#routes.values()].map(({ definition }) => queueOf(definition.options)))];
  }

  /** Never rejects. */
  run(job: Attempt): Promise<Outcome> {
    // Node 20 slows all promises down from the first use of the storage on.
    return job.traceparent ? traces.run(job.traceparent, () => this.#run(job)) : this.#run(job);
  }

  async #run(job: Attempt): Promise<Outcome> {
    if (job.isLimited && job.attempt > 1) return repeated;
    try {
      const route = this.#routes.get(job.kind);
      if (!route) throw new Error(`this worker has no handler for ${job.kind}`);
      const { definition, handler } = route;
      if (job.hasBinaryPayload) throw new BadPayload("the payload is not JSON");
      if (definition.schema) job.data = await validate(definition.schema, job.data).catch(badPayload);
      const result = await (this.#middleware.length > 0 ? this.#chain(job, handler) : call(handler, job));
      if (job.knowsStop) return interrupted(job);
      return withAdded(job, completed(definition.keepsResult || job.isInFlow ? result : undefined));
    } catch (error) {
      if (job.stopped) return interrupted(job);
      if (!(error instanceof Snooze)) void this.#report(error, job);
      return thrown(job, error);
    }
  }

  /** Returns the result of the handler, also if a middleware does not pass it on. */
  async #chain(job: Attempt, handler: Route["handler"]): Promise<unknown> {
    let result: unknown;
    const step = async (i: number): Promise<unknown> => {
      const middleware = this.#middleware[i];
      if (middleware) await middleware(job, () => step(i + 1));
      else result = await call(handler, job);
      return result;
    };
    return step(0);
  }

  async #report(error: unknown, job: Attempt): Promise<void> {
    if (!this.#onError) {
      const why = error instanceof BadPayload ? "its payload does not fit" : headline(error);
      this.#logger.warn(`job ${job.id} (${job.kind}) failed in attempt ${job.attempt} of ${job.maxAttempts}: ${why}`);
      return;
    }
    try {
      await this.#onError(error, job);
    } catch (hookError) {
      this.#logger.error(`onError failed for job ${job.id}: ${headline(hookError)}`);
    }
  }
}

function call(handler: Route["handler"], job: Job): unknown {
  return handler(job.data as never, job as Job<never>);
}

function badPayload(error: unknown): never {
  throw new BadPayload(error instanceof Error ? error.message : headline(error));
}
