import { byteLength } from "../json.js";

const mostNames = 200;
const mostBytes = 64 << 10;

/** @internal Lists each once that has stored null in place of its result. */
export const unstoredName = "kelpie.unstored";
/** @internal It is saved only to get extra time. */
export const waitedName = "kelpie.waited";

/** @internal Says whether a name counts for the limits of a job. */
export function isCounted(name: string): boolean {
  return name !== unstoredName && name !== waitedName;
}

/** @internal Returns why a node would refuse a job with these values or signals, which are JSON. */
export function roomFault(texts: Map<string, string>, otherNames: Iterable<string>): string | undefined {
  const names = new Set([...texts.keys(), ...otherNames].filter(isCounted));
  if (names.size > mostNames) return `a job has at most ${mostNames} names`;
  const bytes = byteLength([...names].map((name) => texts.get(name) ?? "").join(""));
  return bytes > mostBytes ? "a job has at most 64 KiB of values and 64 KiB of signals" : undefined;
}
