// Tells the user about values that do not survive the trip through JSON.
//
// TypeScript's types promise that a handler gets what the caller has passed, but the value travels as JSON. A Date
// arrives as a string, and an Error or an object with #private fields loses its content. Without a check, that
// would show only later, in another process. So a payload or a signal that would lose data is refused with a
// TypeError. A value that only changes its form gives one warning for each kind of job and class, unless a schema
// converts it back.

type Path = (string | number)[];
type Visit = (value: unknown, path: Path) => void;

const warned = new Set<string>();
const mostWarnings = 1000;

/** Gives the warnings for a value. If there is a schema, pass its output, so that restored parts give no warning. */
type WarnOfChanges = (parsed?: { value: unknown }) => void;

interface Use {
  owner: string;
  /** What messages call the value. */
  root: string;
  advice: string;
  /** If set, a part that would lose all its content gives a warning instead of an error. */
  allowsLoss?: boolean;
  /** If set, an object that would lose some of its fields is refused too. */
  mustBeWhole?: boolean;
}

/**
 * Checks a user's value that `toJson` has accepted. It throws if data would be lost. If parts only change their form,
 * it returns the function that warns of them.
 */
export function checkValue(whole: unknown, use: Use): WarnOfChanges | undefined {
  const changes: [unknown, Path][] = [];
  findChanges(whole, [], (value, path) => {
    if (!use.allowsLoss && isLost(value)) {
      const remedy = use.mustBeWhole ? "; send its content as plain data" : "";
      throw new TypeError(`${placeOf(use, value, path)} is not JSON${remedy}`);
    }
    const field = use.mustBeWhole && hiddenFieldOf(value);
    if (field) {
      const remedy = "send plain data, or give the class a method toJSON that returns what the handler needs";
      throw new TypeError(`${placeOf(use, value, path)} is not JSON: its field ${field} would be lost; ${remedy}`);
    }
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
  return checkValue(data, { owner: `job ${kind}`, root, advice, mustBeWhole: true }) ?? (() => {});
}

/** Checks a handler's result. A problem only gives a warning, because the job's work is already done. */
export function checkResult(result: unknown): void {
  checkValue(result, { owner: "a handler", root: "result", advice: "Return plain data.", allowsLoss: true })?.();
}

/** Calls `visit` for each part of a value that would arrive as another type. */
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

/** Recognizes arrays and plain objects. `instanceof` would fail for the objects of another realm, as in Jest. */
function isPlain(value: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(value);
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** Reports whether JSON would drop the whole content of an object, as it does for an Error or a Blob. */
function isLost(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (tagOf(value) === "Date") return Number.isNaN(Number(value));
  if ("toJSON" in value || "length" in value) return false;
  return !["Object", "Number", "Boolean"].includes(tagOf(value)) && Object.keys(value).length === 0;
}

/** Returns the name of a field that JSON would drop. An object with its own `toJSON` is trusted. */
function hiddenFieldOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null || "toJSON" in value) return undefined;
  const hasMessage = tagOf(value) === "Error" && (value as Error).message !== "";
  if (hasMessage && !Object.keys(value).includes("message")) return "message";
  return privateFieldOf(Object.getPrototypeOf(value));
}

/** For each prototype, the first private field of its class or of a base class. */
const privateFields = new WeakMap<object, string | undefined>();

/** A use of `this.#cents`, as it is written, and as tsc and esbuild compile it for targets before ES2022. */
const privateUses = [
  /\bthis\.#([\p{ID_Continue}$]+)/gu,
  /__classPrivateFieldGet\)?\(this, _(?:[^\W_]+_)?([\w$]+), "f"\)/g,
  /__privateGet\(this, _([\w$]+)\)/g,
];

/** Finds a private field in the source text of a class, because no reflection shows it. The answer is cached. */
function privateFieldOf(prototype: object | null): string | undefined {
  if (prototype === null) return undefined;
  if (!privateFields.has(prototype)) {
    const ownClass: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
    const source = typeof ownClass === "function" ? Function.prototype.toString.call(ownClass) : "";
    const names = privateUses.flatMap((use) => [...source.matchAll(use)].map((match) => match[1] as string));
    const name = names.find((one) => holdsData(source, one));
    privateFields.set(prototype, name ? `#${name}` : privateFieldOf(Object.getPrototypeOf(prototype)));
  }
  return privateFields.get(prototype);
}

/** Reports whether a private name is a field of the instances, and not a method, an accessor or a static field. */
function holdsData(source: string, name: string): boolean {
  const member = `#${name.replaceAll("$", "\\$")}`;
  const isStatic = new RegExp(`\\bstatic\\s*${member}(?![\\w$])`).test(source);
  const isMethod = new RegExp(`(?<!\\.)${member}\\s*\\(`).test(source);
  return !isStatic && !isMethod;
}

/** Reports whether the schema's output still has plain JSON at this path, so the schema has not restored the value. */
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
