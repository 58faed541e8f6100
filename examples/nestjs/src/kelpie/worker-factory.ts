import { Kelpie } from "@kelpiehq/client";
import { Worker, type WorkerOptions } from "@kelpiehq/client/worker";
import { Injectable, Logger } from "@nestjs/common";
import { DiscoveryService } from "@nestjs/core";
import { SetupError, setUp } from "../setup.js";
import { type AnyJob, handlersOf } from "./handles.js";

@Injectable()
export class WorkerFactory {
  constructor(
    private readonly kelpie: Kelpie,
    private readonly discovery: DiscoveryService,
  ) {}

  /** Returns a worker with each method that has @Handles. It throws unless each of `jobs` has one handler. */
  create(jobs: readonly AnyJob[], options: WorkerOptions = {}): Worker {
    const log = new Logger("Kelpie");
    const logger = { info: log.log.bind(log), warn: log.warn.bind(log), error: log.error.bind(log) };
    const worker = setUp(() => new Worker(this.kelpie, { logger, ...options }));
    const handled = new Map<string, string>();

    for (const provider of this.discovery.getProviders()) {
      if (provider.isAlias) continue;
      for (const [method, definition, handleOptions] of handlersOf(provider.instance)) {
        const name = `${provider.instance.constructor.name}.${method}`;
        // Nest has not called the constructor of such a provider, so each of its jobs would fail.
        if (provider.isTransient || !provider.isDependencyTreeStatic()) {
          throw new SetupError(`${name}: its provider is transient or request-scoped, or needs a request-scoped one`);
        }
        const other = handled.get(definition.kind);
        if (other) throw new SetupError(`job ${definition.kind}: has two handlers, ${other} and ${name}`);
        handled.set(definition.kind, name);
        setUp(() => worker.handle(definition, (data, job) => provider.instance[method](data, job), handleOptions));
      }
    }

    const missing = jobs.map(({ kind }) => kind).filter((kind) => !handled.has(kind));
    if (missing.length > 0) {
      throw new SetupError(`no handler for ${missing.join(", ")}: add a provider with @Handles and the default scope`);
    }
    return worker;
  }
}
