import { byteLength } from "../json.js";

const mostNames = 200;
const mostBytes = 64 << 10;

/** @internal Returns why a node would refuse a job with these values or signals, which are JSON. */
export function roomFault(texts: Map<string, string>, otherNames: Iterable<string>): string | undefined {
  if (new Set([...texts.keys(), ...otherNames]).size > mostNames) return `a job has at most ${mostNames} names`;
  const bytes = byteLength([...texts.values()].join(""));
  return bytes > mostBytes ? "a job has at most 64 KiB of values and 64 KiB of signals" : undefined;
}
