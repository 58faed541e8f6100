import { type JobOptions, jobFields } from "../options.js";
import type { LeasedJob } from "./protocol.js";
import type { Logger } from "./settings.js";

const defaultAttempts = 3;
const defaults = { timeout: "1800000ms", backoff: "quadratic", backoff_base: "1000ms", backoff_max: "86400000ms" };

/** Gives a job with the default attempts only one, if its kind is among these. */
export function limitAttempts(job: LeasedJob, once: string[]): void {
  if (job.max_attempts !== defaultAttempts || !once.includes(job.kind)) return;
  job.max_attempts = 1;
  job.limited = true;
}

/** Holds jobs against the options of their definitions. A job keeps its own: only one attempt replaces the default. */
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

  /** Limits the attempts if the node has not, as before release 1.5. It warns once for each kind. */
  apply(job: LeasedJob): LeasedJob {
    limitAttempts(job, this.once);
    const defined = this.#unwarned.get(job.kind);
    if (!defined) return job;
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
    return job;
  }
}
