// The options of a job, and their fields in the API. A new option needs a line in JobOptions and
// one in `fields`; enqueues, schedules and the test helper all use them.

import { type Duration, durationText } from "./duration.js";
import { pairsOf } from "./meta.js";
import { warnOnce } from "./values.js";

/** The wait between attempts. */
export interface Backoff {
  /** Default "quadratic": 1 s, 4 s, 9 s. */
  type?: "quadratic" | "exponential" | "constant" | undefined;
  /** The first wait. Default 1 s. */
  delay?: Duration | undefined;
  /** The longest wait. Default 24 hours. */
  max?: Duration | undefined;
}

export interface JobOptions {
  /** Default "default". */
  queue?: string | undefined;
  /** The job is due after this time. */
  delay?: Duration | undefined;
  /** The job is due at this time. */
  at?: Date | undefined;
  /**
   * A second job with this id is refused while the first is open, dead, or kept by its own retention or result. It is
   * also refused for 10 minutes after the end, so that a repeated enqueue stores no second job. See also `unique`.
   */
  id?: string | undefined;
  /** 0 to 9. Higher runs first. Default 5. */
  priority?: number | undefined;
  /** Default 3. */
  maxAttempts?: number | undefined;
  backoff?: Backoff | undefined;
  /** Of one attempt. Default 30 minutes. */
  timeout?: Duration | undefined;
  /** Keep state and result for an hour after the end, for `result()`. */
  keepResult?: boolean | undefined;
  /** How long the completed job is kept, with its payload and result. Default: not at all. */
  retention?: Duration | undefined;
  /** Cancel the job if an attempt would start this long after it was due. */
  expires?: Duration | undefined;
  /** A key that only one job of this kind and queue has at a time. */
  unique?: string | undefined;
  /** Hold the key at least this long. */
  uniqueFor?: Duration | undefined;
  /** Hold the key only until the job starts. */
  uniqueWhile?: "waiting" | undefined;
  /** What happens if the key is held. Default "refuse". */
  onDuplicate?: "refuse" | "replace" | "update" | undefined;
  /** A key such as a tenant. The groups of a queue share its workers fairly. */
  group?: string | undefined;
  /** The jobs of the group run one after the other. With "strict", a dead job blocks the group. */
  order?: "strict" | "skip-dead" | undefined;
  /** A few short pairs of text for `job.meta`. Those of a call join those of the definition. */
  meta?: Readonly<Record<string, string | undefined>> | undefined;
  /** The enqueue fails unless this many replicas of Redis confirm the job. */
  waitReplicas?: number | undefined;
}

type Fields = Record<string, unknown>;

/** For each option, a function from its value to fields of the API. */
export type FieldTable<Options> = { [Name in keyof Options]-?: (value: NonNullable<Options[Name]>) => Fields };

const backoffFields: FieldTable<Backoff> = {
  type: (backoff) => ({ backoff }),
  delay: (delay) => ({ backoff_base: durationText("backoff.delay", delay) }),
  max: (max) => ({ backoff_max: durationText("backoff.max", max) }),
};

/** @internal */
export const fields: FieldTable<JobOptions> = {
  queue: (queue) => ({ queue }),
  delay: (delay) => ({ delay: durationText("delay", delay) }),
  at: (at) => ({ at: new Date(at).toJSON() ?? String(at) }), // the node refuses an invalid date
  id: (id) => ({ id }),
  priority: (priority) => ({ priority }),
  maxAttempts: (attempts) => ({ max_attempts: attempts }),
  backoff: (backoff) => translate(backoffFields, backoff),
  timeout: (timeout) => ({ timeout: durationText("timeout", timeout) }),
  keepResult: (keep) => (keep ? { await: true } : {}),
  retention: (retention) => ({ retention: durationText("retention", retention) }),
  expires: (expires) => ({ expires: durationText("expires", expires) }),
  unique: (unique) => ({ unique }),
  uniqueFor: (hold) => ({ unique_for: durationText("uniqueFor", hold) }),
  uniqueWhile: (state) => ({ unique_while: state }),
  onDuplicate: (policy) => ({ on_duplicate: policy }),
  group: (group) => ({ group }),
  order: (order) => ({ order }),
  meta(given) {
    const meta = pairsOf(given);
    return Object.keys(meta).length > 0 ? { meta } : {};
  },
  waitReplicas: (replicas) => ({ wait_replicas: replicas }),
};

/** For calls that have accepted any option in a release. */
export function warnOfNames(call: string, options: object, known: string[]): void {
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) warnOnce(`${call}: unknown option ${name}: must be one of ${known.join(", ")}`);
  }
}

/** Refuses unknown options, which plain JavaScript would drop without a word. */
export function checkNames(options: object, known: object): void {
  const names = (): string => Object.keys(known).join(", ");
  if (typeof options !== "object" || options === null)
    throw new TypeError(`expected an object with some of ${names()}`);
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(known, name)) throw new TypeError(`unknown option ${name}: must be one of ${names()}`);
  }
}

export function translate<Options extends object>(table: FieldTable<Options>, options: Options): Fields {
  checkNames(options, table);
  const all: Fields = {};
  for (const [name, value] of Object.entries(options)) {
    if (Number.isNaN(value)) throw new TypeError(`${name} NaN: must be a number`);
    if (value !== undefined && value !== null) Object.assign(all, table[name as keyof Options](value));
  }
  return all;
}

/** @internal */
export function jobFields(options: JobOptions): Fields {
  return translate(fields, options);
}

/** Lays the options of a call over those of a definition. */
export function mergeOptions(base: JobOptions, call: JobOptions): JobOptions {
  const given: JobOptions = Object.fromEntries(Object.entries(call).filter(([, value]) => value !== undefined));
  if (base.meta && given.meta) given.meta = { ...base.meta, ...pairsOf(given.meta) };
  const { delay, at, ...timeless } = base;
  return { ...(given.delay !== undefined || given.at !== undefined ? timeless : base), ...given };
}

export function queueOf(options: JobOptions): string {
  return options.queue ?? "default";
}

export function keepsResult({ keepResult, retention }: JobOptions): boolean {
  return Boolean(keepResult) || (retention !== undefined && durationText("retention", retention) !== "0ms");
}
