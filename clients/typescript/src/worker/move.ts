// Decides when a long job *yields*: it ends its run early, spends no attempt, and resumes from its saved values on
// any worker. The identifiers here call that a "move".
//
// A job yields between two steps, so that a timeout or a shutdown does not cut it off in the middle of a step. A
// step may take up to half of the timeout. For example, with a timeout of 100 s, a job continues after a save at
// 49 s. After it saves a new value at 50 s it yields, because its next step might not finish in time.
//
// The clients for Go, Python and TypeScript all test the cases in clients/conformance/moves.json.

/** @internal The times of an attempt, in milliseconds. */
export interface Timing {
  /** The time since the attempt started. */
  age: number;
  /** The job's timeout. */
  timeout: number;
  /** The age at which a save last restarted the timeout ("extra time"), or 0 if no save has. */
  renewedAt: number;
  /** The worker's shutdown timeout: how long handlers may continue after a shutdown has begun. */
  grace: number;
  /** How much of `grace` is left. It equals `grace` until the worker begins to shut down. */
  graceLeft: number;
  /** True if the worker is shutting down, or the job's node is draining or stopping. */
  isLeaving: boolean;
}

/** @internal Times without any limit, with which no yield is ever due. */
export const unhurried: Timing = {
  age: 0,
  timeout: Infinity,
  renewedAt: 0,
  grace: Infinity,
  graceLeft: Infinity,
  isLeaving: false,
};

/**
 * @internal Reports whether half of the original timeout has passed. It ignores extra time, so that extra time does
 * not postpone a yield.
 */
export function isHalfOver({ age, timeout }: Pick<Timing, "age" | "timeout">): boolean {
  return age >= timeout / 2;
}

/**
 * @internal Reports whether more than half of the timeout is left, counting extra time. If so, a step of the
 * longest allowed length would finish before the timeout.
 */
export function isHalfLeft({ age, timeout, renewedAt }: Timing): boolean {
  return age - renewedAt < timeout / 2;
}

/**
 * @internal Returns how long the function of a `once` may take: half of the timeout. During a shutdown it is half
 * of the shutdown timeout, if that is shorter.
 */
export function longestStep({ timeout, grace, graceLeft }: Timing): number {
  return (graceLeft < grace ? Math.min(timeout, grace) : timeout) / 2;
}

/** @internal Everything that `moveOf` needs to know. */
export interface Situation extends Timing {
  /** Where the handler is: just after a save, or just before the function of a `once`. */
  at: "save" | "once";
  maxAttempts: number;
  /** True if this save has changed the stored value. */
  isNew?: boolean;
  /** True if any save of this attempt has changed a stored value. */
  hasAdvanced: boolean;
  /** True if a call of `once` has not returned yet. */
  isOnceOpen: boolean;
  /** True if this `once` is, or may be, inside the function of another `once`. */
  isNested?: boolean;
  /** True if a result of `once` could not be stored, and so exists only in this attempt. */
  hasUnstored?: boolean;
}

/**
 * @internal Decides whether the job continues ("stay") or yields ("move"). "leave" is a yield while the worker or
 * its node shuts down, and is recorded as an interruption. A job with one attempt never yields, because its handler
 * must not start twice.
 */
export function moveOf(now: Situation): "stay" | "move" | "leave" {
  if (now.maxAttempts === 1) return "stay";
  // A yield would lose an unstored result, so an attempt with such a result yields only if it risks being cut off.
  // It uses its extra time, and the first half of the shutdown timeout.
  const isLate = now.hasUnstored ? !isHalfLeft(now) : isHalfOver(now);
  const staysForResult = now.hasUnstored && now.graceLeft >= now.grace / 2;
  const mustLeave = now.isLeaving && !staysForResult;
  const decide = now.at === "save" ? yieldsAfterSave : yieldsBeforeOnce;
  if (!decide(now, isLate, mustLeave)) return "stay";
  return now.isLeaving ? "leave" : "move";
}

/** After a save, a job yields if a shutdown demands it, or if the value is new and the timeout is half over. */
function yieldsAfterSave(now: Situation, isLate: boolean, mustLeave: boolean): boolean {
  // The function of an unfinished once would run again after the yield.
  if (now.isOnceOpen) return false;
  // Only progress earns a fresh timeout. Otherwise a job that keeps saving the same value would never time out.
  const hasAdvancedLate = now.isNew === true && isLate;
  return mustLeave || hasAdvancedLate;
}

/** Before the function of a `once`, a job yields if the timeout or a shutdown might interrupt that function. */
function yieldsBeforeOnce(now: Situation, isLate: boolean, mustLeave: boolean): boolean {
  // Without progress, the next run would yield at the same place, for ever. A yield inside the function of
  // another once would make that function run again.
  if (!now.hasAdvanced || now.isNested) return false;
  // The age of the attempt is the estimate of the time that it still needs. With 20 s of the shutdown timeout
  // left, a job that has run for 10 s continues, and a job that has run for 30 s yields.
  const outlastsShutdown = mustLeave && now.age > now.graceLeft;
  return isLate || outlastsShutdown;
}
