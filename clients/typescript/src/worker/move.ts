// When a job moves. All clients share the cases in clients/conformance/moves.json.

/** @internal The times of an attempt, in milliseconds. */
export interface Timing {
  age: number;
  timeout: number;
  /** The age at which extra time has started the timeout again, or 0. */
  renewedAt: number;
  /** The shutdown timeout. */
  grace: number;
  /** Of the shutdown timeout. Until the worker stops, it is all of it. */
  graceLeft: number;
  /** The worker or its node stops or drains. */
  isLeaving: boolean;
}

/** @internal With these times no job moves. */
export const unhurried: Timing = {
  age: 0,
  timeout: Infinity,
  renewedAt: 0,
  grace: Infinity,
  graceLeft: Infinity,
  isLeaving: false,
};

/** @internal Extra time does not change this, so it puts off no move. */
export function isHalfOver({ age, timeout }: Pick<Timing, "age" | "timeout">): boolean {
  return age >= timeout / 2;
}

/** @internal Says whether a step of any allowed length would end in time. */
export function isHalfLeft({ age, timeout, renewedAt }: Timing): boolean {
  return age - renewedAt < timeout / 2;
}

/** @internal */
export function longestStep({ timeout, grace, graceLeft }: Timing): number {
  return (graceLeft < grace ? Math.min(timeout, grace) : timeout) / 2;
}

/** @internal */
export interface Situation extends Timing {
  /** After a save, or before the function of a once. */
  at: "save" | "once";
  maxAttempts: number;
  /** This save has stored a new value. */
  isNew?: boolean;
  /** The attempt has stored a new value. */
  hasAdvanced: boolean;
  isOnceOpen: boolean;
  isNested?: boolean;
  /** The next attempt will lack a result, so this one moves only if it would be cut off. */
  hasUnstored?: boolean;
}

/** @internal "leave" is a move that is recorded as an interruption. */
export function moveOf(now: Situation): "stay" | "move" | "leave" {
  if (now.maxAttempts === 1) return "stay";
  const isLate = now.hasUnstored ? !isHalfLeft(now) : isHalfOver(now);
  const mustLeave = now.isLeaving && (!now.hasUnstored || now.graceLeft < now.grace / 2);
  const mayMove = now.at === "save" ? !now.isOnceOpen : now.hasAdvanced && !now.isNested;
  const isDue =
    now.at === "save" ? mustLeave || (now.isNew && isLate) : isLate || (mustLeave && now.age > now.graceLeft);
  if (!mayMove || !isDue) return "stay";
  return now.isLeaving ? "leave" : "move";
}
