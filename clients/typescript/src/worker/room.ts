// The limits on what one job can save: 200 names, 64 KiB of values and 64 KiB of signals.
//
// A node enforces them, but only when it gets a value. For example, a handler that calls `once` for each of 201
// items would run the last function, and then could not record that it has run. So the worker checks the limits
// before it calls a function. A TestKelpie, which has no node, uses the same check.

import { byteLength } from "../json.js";

const mostNames = 200;
const mostBytes = 64 << 10;

/** @internal The name of the saved value that lists the calls of `once` whose result could not be stored. */
export const unstoredName = "kelpie.unstored";
/** @internal The name of the value that the worker saves only to make the node restart the job's timeout. */
export const waitedName = "kelpie.waited";

/** @internal Reports whether a name counts toward the limits of a job. The client's own two names do not. */
export function isCounted(name: string): boolean {
  return name !== unstoredName && name !== waitedName;
}

/**
 * @internal Returns the limit that a job would exceed, or undefined if all fits. `texts` contains the JSON of
 * either all values or all signals, because each set has its own 64 KiB. `otherNames` count only toward the 200
 * names.
 */
export function roomFault(texts: Map<string, string>, otherNames: Iterable<string>): string | undefined {
  const names = new Set([...texts.keys(), ...otherNames].filter(isCounted));
  if (names.size > mostNames) return `a job has at most ${mostNames} names`;
  const bytes = byteLength([...names].map((name) => texts.get(name) ?? "").join(""));
  return bytes > mostBytes ? "a job has at most 64 KiB of values and 64 KiB of signals" : undefined;
}
