import { type JobOptions, jobFields } from "../options.js";
import type { LeasedJob } from "./protocol.js";
import type { Logger } from "./settings.js";

const defaults = { timeout: "1800000ms", backoff: "quadratic", backoff_base: "1000ms", backoff_max: "86400000ms" };

/** Holds jobs against the options of their definitions. A job keeps its own. */
export class Definitions {
  /** The kinds with one attempt. */
  readonly once: string[] = [];
  readonly #unwarned = new Map<string, [string, unknown][]>();
  readonly #logger: Logger;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  add(kind: string, { maxAttempts, timeout, backoff }: JobOptions): void {
    if (maxAttempts === 1) this.once.push(kind);
    const defined = Object.entries(jobFields({ maxAttempts, timeout, backoff }));
    if (defined.length > 0) this.#unwarned.set(kind, defined);
  }

  /** Warns once for each kind whose jobs have other options. The jobs of a TestKelpie have only their attempts. */
  check(job: LeasedJob): void {
    const defined = this.#unwarned.get(job.kind);
    if (!defined) return;
    const { kind, id, max_attempts, options } = job;
    const actual: Record<string, unknown> = { max_attempts, ...(options && defaults), ...options };
    const differences = defined
      .filter(([name, value]) => (actual[name] ?? value) !== value)
      .map(([name, value]) => `${name} ${actual[name]}, defined as ${value}`)
      .join("; ");
    if (differences) {
      this.#unwarned.delete(kind);
      this.#logger.warn(
        `the definition of kind ${kind} differs from job ${id}, which keeps its options: ${differences}`,
      );
    }
  }
}
