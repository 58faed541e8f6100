// When a job moves. All clients share the cases in clients/conformance/moves.json.

/** @internal The times of an attempt, in milliseconds. */
export interface Timing {
  age: number;
  timeout: number;
  /** Of the shutdown timeout. Until the worker stops, it is all of it. */
  graceLeft: number;
  /** The worker or its node stops or drains. */
  isLeaving: boolean;
}

/** @internal With these times no job moves. */
export const unhurried: Timing = { age: 0, timeout: Infinity, graceLeft: Infinity, isLeaving: false };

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
}

/** @internal "leave" is a move that is recorded as an interruption. */
export function moveOf(now: Situation): "stay" | "move" | "leave" {
  if (now.maxAttempts === 1) return "stay";
  const isHalfOver = now.age >= now.timeout / 2;
  if (now.at === "save") {
    if (now.isOnceOpen) return "stay";
    if (now.isLeaving) return "leave";
    return now.isNew && isHalfOver ? "move" : "stay";
  }
  if (now.isNested || !now.hasAdvanced) return "stay";
  if (now.isLeaving) return isHalfOver || now.age > now.graceLeft ? "leave" : "stay";
  return isHalfOver ? "move" : "stay";
}
