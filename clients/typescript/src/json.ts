// Reads and writes the JSON of payloads and results, and guards against the worst changes that JSON makes silently.
//
// JSON.parse rounds an integer above 2^53, such as a 64-bit id from a Go program. JSON.stringify writes NaN as
// null, and a Map as {}. Here such an integer becomes a bigint, and NaN or a Map throws an error. Other changes,
// such as a Date that becomes a string, are left to values.ts. The end of the file keeps requests within the size
// that nodes accept.

import { TooLarge } from "./errors.js";

/**
 * Finds a number that may be above 2^53. The digits must stand where a number can begin, because one answer in
 * five to a worker's poll has a random id with 17 digits in a row, and each match makes parseJson much slower.
 */
const longDigits = /(?:^|[\s,:[])-?(?:\d{17}|9\d{15})/;
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const encoder = new TextEncoder();

/**
 * Like JSON.parse, but an integer that a number cannot hold becomes a bigint. Such an integer passes through
 * JSON.parse as a string that begins with a random mark. A reviver could read the text of the number, but it
 * overflows the stack on data that is nested 3,000 levels deep.
 */
export function parseJson(text: string): unknown {
  if (!longDigits.test(text)) return JSON.parse(text);
  const mark = crypto.randomUUID();
  const marked = text.replace(stringOrNumber, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token,
  );
  const root: Record<string, unknown> = { value: JSON.parse(marked) };
  const open = [root];
  for (let parent = open.pop(); parent; parent = open.pop()) {
    for (const [key, value] of Object.entries(parent)) {
      if (typeof value === "string" && value.startsWith(mark)) parent[key] = BigInt(value.slice(mark.length));
      else if (typeof value === "object" && value !== null) open.push(value as Record<string, unknown>);
    }
  }
  return root.value;
}

/**
 * Like JSON.stringify, but throws a TypeError for the values that `lostInJson` lists. With the option `bigint`, a
 * bigint is written as an integer instead. A number above 2^53 gets an exponent, so that no reader takes it for an
 * exact integer.
 */
export function toJson(value: unknown, { bigint }: { bigint: boolean }): string | undefined {
  return JSON.stringify(value, (key, part: unknown) => {
    if (typeof part === "bigint" && bigint) return JSON.rawJSON(String(part));
    const lost = lostInJson(part);
    if (lost) throw new TypeError(`${lost}${key && ` in ${JSON.stringify(key)}`} is not JSON`);
    const isInexact = typeof part === "number" && Math.abs(part) > Number.MAX_SAFE_INTEGER;
    return isInexact ? JSON.rawJSON(part.toExponential()) : part;
  });
}

/** Names the value for an error message if JSON cannot hold it. Otherwise it returns undefined. */
function lostInJson(value: unknown): string | undefined {
  switch (typeof value) {
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "bigint":
      return "a BigInt";
    case "function":
    case "symbol":
      return `a ${typeof value}`;
    case "object":
      return value instanceof Map || value instanceof Set || value instanceof Promise || value instanceof ArrayBuffer
        ? `a ${value.constructor.name}`
        : undefined;
    default:
      return undefined;
  }
}

export function byteLength(text: string): number {
  return typeof Buffer === "function" ? Buffer.byteLength(text) : encoder.encode(text).length;
}

const largestBody = 2 << 20; // a node may reset the connection for a larger body

/** Returns the JSON of a job unchanged, or throws TooLarge if it is too large for a node to read. */
export function withinLimit(text: string): string {
  const bytes = byteLength(text);
  if (bytes < largestBody) return text;
  const detail = `the job has ${bytes} bytes, and a payload at most 1 MiB; store large data elsewhere and send its key`;
  throw new TooLarge({ status: 413, type: "/problems/too-large", detail });
}

/** Common proxies refuse a body over 1 MiB, and nodes one over 2 MiB. */
const batchBytes = 1_000_000;

/** Removes the first items from a list, as many as fit into one request, and at least one. */
export function takeBatch<T>(items: T[], most: number, textOf: (item: T) => string): T[] {
  let count = 0;
  let bytes = 0;
  for (const item of items) {
    bytes += byteLength(textOf(item)) + 1;
    if (count === most || (count > 0 && bytes > batchBytes)) break;
    count++;
  }
  return items.splice(0, count);
}
