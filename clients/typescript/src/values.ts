// Tells the caller about values that JSON changes. One of which nothing would arrive is refused. One
// that arrives in another form, such as a Date as a string, gives one warning for its kind and class.

type Path = (string | number)[];
type Visit = (value: unknown, path: Path) => void;

const warned = new Set<string>();
const mostWarnings = 1000;

/** Call it with what the schema, if there is one, makes of the value. */
type WarnOfChanges = (parsed?: { value: unknown }) => void;

interface Use {
  owner: string;
  /** What messages call the value. */
  root: string;
  advice: string;
  /** A part of which nothing would arrive only gives a warning. */
  allowsLoss?: boolean;
}

/** Checks each value that is stored for a user, after toJson has accepted it. It returns nothing for plain data. */
export function checkValue(whole: unknown, use: Use): WarnOfChanges | undefined {
  const changes: [unknown, Path][] = [];
  findChanges(whole, [], (value, path) => {
    if (!use.allowsLoss && isLost(value)) throw new TypeError(`${placeOf(use, value, path)} is not JSON`);
    changes.push([value, [...path]]);
  });
  if (changes.length === 0) return undefined;
  return (parsed) => {
    for (const [value, path] of changes) if (!parsed || staysJson(parsed.value, path)) warn(use, value, path);
  };
}

/** Checks a payload or a signal. */
export function checkData(kind: string, data: unknown, root = "data"): WarnOfChanges {
  const advice = "Send plain data, or let a schema convert it back.";
  return checkValue(data, { owner: `job ${kind}`, root, advice }) ?? (() => {});
}

/** The work of a handler is done, so a changed result only gives a warning. */
export function checkResult(result: unknown): void {
  checkValue(result, { owner: "a handler", root: "result", advice: "Return plain data.", allowsLoss: true })?.();
}

function findChanges(value: unknown, path: Path, visit: Visit): void {
  if (typeof value === "bigint" && Number.isSafeInteger(Number(value))) visit(value, path);
  if (value === undefined && typeof path.at(-1) === "number") visit(value, path);
  if (typeof value !== "object" || value === null) return;
  const hasOwnForm = typeof (value as { toJSON?: unknown }).toJSON === "function" || ArrayBuffer.isView(value);
  if (hasOwnForm || !isPlain(value)) visit(value, path);
  if (hasOwnForm) return;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    path.push(key);
    findChanges((value as Record<string, unknown>)[key], path, visit);
    path.pop();
  }
}

/** This file avoids instanceof, which fails for the objects of another realm, as in Jest. */
function isPlain(value: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(value);
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** Built-in objects such as an Error or a Blob have their content where JSON does not look. */
function isLost(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (tagOf(value) === "Date") return Number.isNaN(Number(value));
  if ("toJSON" in value || "length" in value) return false;
  return !["Object", "Number", "Boolean"].includes(tagOf(value)) && Object.keys(value).length === 0;
}

/** Whether a schema has left a value of JSON at this place. It may also convert it, or leave it out. */
function staysJson(root: unknown, path: Path): boolean {
  const value = path.reduce((parent, key) => (parent as Record<string, unknown> | undefined)?.[key], root);
  if (typeof value === "object") return value === null || isPlain(value);
  return value !== undefined && typeof value !== "bigint";
}

function nameOf(value: unknown): string {
  if (value === undefined) return "undefined";
  if (tagOf(value) === "Date" && isLost(value)) return "an invalid Date";
  const name = (value as object).constructor?.name || "Object";
  return `${/^[AEIO]/.test(name) ? "an" : "a"} ${name}`;
}

function placeOf({ root }: Use, value: unknown, path: Path): string {
  return `${nameOf(value)} in ${[root, ...path].join(".")}`;
}

function warn(use: Use, value: unknown, path: Path): void {
  const change = `${placeOf(use, value, path)} arrives as another type, because it travels as JSON`;
  warnOnce(`${use.owner} ${use.root} ${nameOf(value)}`, `${use.owner}: ${change}. ${use.advice}`);
}

export function warnOnce(subject: string, message = subject): void {
  if (warned.has(subject) || warned.size === mostWarnings) return;
  warned.add(subject);
  if (typeof globalThis.process?.emitWarning === "function") process.emitWarning(message, "KelpieWarning");
  else console.warn(message);
}

/** Returns "1 job" or "2 jobs". */
export function countJobs(count: number): string {
  return count === 1 ? "1 job" : `${count} jobs`;
}
