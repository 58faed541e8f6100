// Metadata is a few pairs of strings that travel beside a job's payload, such as a request id. It comes from the
// options of an enqueue, and from the hooks that an application registers with `onEnqueue`. This file runs those
// hooks and checks a node's limits. A hook runs for every job, often with values from outside. So if a hook's pair
// breaks a limit, only that pair is dropped, with a warning, and the job is still enqueued.

import type { JobRequest } from "./definition.js";
import { byteLength } from "./json.js";
import { warnOnce } from "./values.js";

/** The metadata of a job: up to 16 short pairs of strings, such as a request id or a tenant. */
export type Meta = Readonly<Record<string, string>>;

/**
 * The argument of an enqueue hook: a job that is about to be enqueued, or a step of a flow that is about to start.
 */
export interface EnqueueRequest {
  /** The name of the job type. */
  readonly kind: string;
  /** The name of the job's queue. */
  readonly queue: string;
  /** The payload. It is undefined for a step from `Step.batch`, whose jobs share one call of the hook. */
  readonly data: unknown;
  /**
   * The metadata from the definition and the enqueue, which the hook may change. Pairs whose value is undefined are
   * dropped. If a pair that a hook sets exceeds a limit, it is dropped with a warning.
   */
  meta: Record<string, string | undefined>;
}

/**
 * A hook for `onEnqueue`, which sets a job's metadata. It runs in the caller's async context, so it can read an
 * AsyncLocalStorage. It must be synchronous. If it throws, the job is not enqueued.
 */
export type EnqueueHook = (request: EnqueueRequest) => void;

/** @internal The enqueue hooks of one client. */
export class Hooks {
  readonly #hooks: EnqueueHook[] = [];

  add(hook: EnqueueHook): void {
    if (typeof hook !== "function") throw new TypeError("hook: must be a function");
    this.#hooks.push(hook);
  }

  /** Returns the job with the metadata that the hooks have left. */
  apply<Result>(job: JobRequest<Result>): JobRequest<Result> {
    // an invalid job fails later, in its encoding
    if (this.#hooks.length === 0 || !job?.kind || job.request) return job;
    const { kind, data, options } = job;
    const given = pairsOf(options?.meta);
    const request: EnqueueRequest = { kind, queue: options?.queue ?? "default", data, meta: { ...given } };
    for (const hook of this.#hooks) {
      const returned = hook(request) as Promise<unknown> | undefined;
      if (typeof returned?.catch !== "function") continue;
      returned.catch(() => {}); // nobody waits for it
      throw new TypeError("a hook of onEnqueue must not be async");
    }
    return { ...job, options: { ...options, meta: fittingPairs(given, request.meta) } };
  }
}

/**
 * Returns the caller's pairs with each change of the hooks that stays within the limits. The caller's own pairs get
 * their room first. They are not checked here, because a mistake in them must fail the enqueue.
 */
function fittingPairs(given: Meta, hooked: unknown): Meta {
  const wanted = entriesOf(hooked).filter(([, value]) => value !== null);
  const texts = new Map<string, string>();
  for (const [key, value] of wanted) {
    const isScalar = ["string", "number", "bigint", "boolean"].includes(typeof value);
    if (isScalar) texts.set(key, String(value));
    else warnOfPair(key, "its value must be a string");
  }
  const kept = new Map(Object.entries(given).filter(([key]) => wanted.some(([other]) => other === key)));
  // First apply the changes that shorten or repair a caller's pair, because they make room for the others.
  for (const [key, value] of kept) {
    const text = texts.get(key) ?? value;
    const isRepair = byteLength(text) < byteLength(value) || pairFault(key, value);
    if (isRepair && !pairFault(key, text)) kept.set(key, text);
  }
  for (const [key, text] of texts) {
    if (kept.get(key) === text) continue;
    const fault = metaFault(Object.fromEntries([...kept, [key, text]]));
    if (fault) warnOfPair(key, fault);
    else kept.set(key, text);
  }
  return Object.fromEntries(kept);
}

const warnedKeys = new Set<string>();
const mostWarnedKeys = 20; // a limit is needed because keys may come from outside, and never repeat

function warnOfPair(key: string, fault: string): void {
  if (warnedKeys.size === mostWarnedKeys) return;
  warnedKeys.add(key);
  warnOnce(`hook ${key}`, `the pair ${JSON.stringify(key)} of an enqueue hook is left out: ${fault}`);
}

function entriesOf(meta: unknown): [string, unknown][] {
  if (typeof (meta ?? {}) !== "object" || Symbol.iterator in Object(meta)) {
    throw new TypeError('meta: must be an object such as { tenant: "acme" }');
  }
  return Object.entries(meta ?? {}).filter(([, value]) => value !== undefined);
}

/** @internal Returns a copy without undefined values. */
export function pairsOf(meta: unknown): Record<string, string> {
  const pairs = entriesOf(meta);
  for (const [key, value] of pairs) if (typeof value !== "string") throw new TypeError(`meta.${key}: must be a string`);
  return Object.fromEntries(pairs) as Record<string, string>;
}

/** @internal Names the first limit that the metadata breaks, as a node does. */
export function metaFault(meta: Meta = {}): string | undefined {
  const pairs = Object.entries(meta);
  for (const [key, value] of pairs) {
    const fault = pairFault(key, value);
    if (fault) return fault;
  }
  if (pairs.length > 16) return `meta: ${pairs.length} pairs: must be at most 16`;
  const bytes = byteLength(pairs.flat().join(""));
  return bytes > 512 ? `meta: keys and values have ${bytes} bytes: must be at most 512` : undefined;
}

function pairFault(key: string, value: string): string | undefined {
  const bytes = byteLength(value);
  if (!/^[\w.-]{1,64}$/.test(key)) return `meta: key ${JSON.stringify(key)}: must be 1 to 64 of A-Z a-z 0-9 . _ -`;
  if (bytes > 256) return `meta: the value of ${key} has ${bytes} bytes: must be at most 256`;
  if (value.includes("\0") || !value.isWellFormed()) return `meta: the value of ${key} must be UTF-8 without NUL`;
  return undefined;
}

const metaField = /^\{"meta":\{(?:"(?:[^"\\]|\\.)*"|[:,])*\},/gm;

/** @internal Returns the JSON of a job. Its metadata comes first, where withoutMeta finds it. */
export function metaFirst(fields: Record<string, unknown>): string {
  return JSON.stringify(fields.meta ? { meta: fields.meta, ...fields } : fields);
}

/** @internal Removes the metadata from the JSON of jobs, which is given as one job on each line. */
export function withoutMeta(lines: string): string {
  return lines.replace(metaField, "{");
}
