// A worker catches the errors of its handlers, so Sentry would not see them as uncaught errors. `install` reports
// them, together with the job. The application passes in its own Sentry SDK, so that this package does not depend
// on Sentry.

import type { Job } from "./worker/job.js";
import type { Worker } from "./worker/worker.js";

/** The methods of a Sentry scope that `install` uses. */
export interface SentryScope {
  clearBreadcrumbs(): unknown;
  setTags(tags: Record<string, string>): unknown;
  setContext(name: string, context: Record<string, unknown>): unknown;
  setTransactionName(name: string): unknown;
}

/** The functions of the Sentry SDK that `install` uses. `@sentry/node` and the SDKs built on it provide them. */
export interface SentrySdk {
  withIsolationScope<T>(run: (scope: SentryScope) => T): T;
  continueTrace<T>(headers: { sentryTrace: string | undefined; baggage: undefined }, run: () => T): T;
  captureException(error: unknown, hint: { mechanism: { type: string; handled: boolean } }): unknown;
}

const installed = new WeakSet<Worker>();

/**
 * Reports a worker's errors to Sentry. Each attempt gets its own isolation scope, and each error that `onError`
 * would get is captured. Payloads and metadata are not sent.
 *
 * @example
 * ```ts
 * install(worker, Sentry); // after: import * as Sentry from "@sentry/node"
 * ```
 */
export function install(worker: Worker, sentry: SentrySdk): void {
  if (!worker?.handlers) throw new TypeError("the first argument must be a Worker");
  if (typeof sentry?.withIsolationScope !== "function" || typeof sentry.continueTrace !== "function") {
    throw new TypeError('the second argument must be the SDK of Sentry: import * as Sentry from "@sentry/node"');
  }
  if (installed.has(worker)) return;
  installed.add(worker);

  const inNewScope = <T>(job: Job, run: () => T): T =>
    sentry.withIsolationScope((scope) => {
      describe(scope, job);
      return sentry.continueTrace({ sentryTrace: traceOf(job), baggage: undefined }, run);
    });
  // A time-out is reported from outside of the handler's context.
  const { AsyncResource } = process.getBuiltinModule("node:async_hooks");
  const contexts = new WeakMap<Job, InstanceType<typeof AsyncResource>>();
  worker.handlers.observe({
    around: (job, run) =>
      inNewScope(job, () => {
        contexts.set(job, new AsyncResource("kelpie.job"));
        return run();
      }),
    failed(error, job) {
      const capture = () =>
        sentry.captureException(error, { mechanism: { type: "auto.queue.kelpie", handled: false } });
      const context = contexts.get(job);
      if (context) context.runInAsyncScope(capture);
      else inNewScope(job, capture);
    },
  });
}

function describe(scope: SentryScope, { id, queue, kind, attempt, maxAttempts, group, flow, step }: Job): void {
  scope.clearBreadcrumbs();
  scope.setTransactionName(kind);
  scope.setTags({ "kelpie.kind": kind, "kelpie.queue": queue });
  scope.setContext("kelpie", { id, queue, kind, attempt, max_attempts: maxAttempts, group, flow, step });
}

/** Returns the W3C trace context in the form of Sentry, which then decides about sampling. */
function traceOf({ traceparent = "" }: Job): string | undefined {
  return /^00-([0-9a-f]{32}-[0-9a-f]{16})-/.exec(traceparent)?.[1];
}
