// Tells the caller about values that JSON changes. One of which nothing would arrive is refused. One
// that arrives in another form, such as a Date as a string, gives one warning for its kind and class.

type Path = (string | number)[];
type Visit = (value: unknown, path: Path) => void;

const warned = new Set<string>();
const mostWarnings = 1000;

/**
 * Checks the data of a job, after toJson has accepted it. Call the returned function with what the
 * schema, if there is one, will give the handler.
 */
export function checkData(kind: string, data: unknown, root = "data"): (parsed?: { value: unknown }) => void {
  const changes: [unknown, Path][] = [];
  findChanges(data, [], (value, path) => {
    if (isLost(value)) throw new TypeError(`${nameOf(value)} in ${[root, ...path].join(".")} is not JSON`);
    changes.push([value, [...path]]);
  });
  return (parsed) => {
    for (const [value, path] of changes) {
      if (parsed && !staysJson(parsed.value, path)) continue;
      warn(`job ${kind}`, value, [root, ...path], "Send plain data, or let a schema convert it back.");
    }
  };
}

/** The work of a handler is done, so a changed result only gives a warning. */
export function checkResult(result: unknown): void {
  findChanges(result, [], (value, path) => warn("a handler", value, ["result", ...path], "Return plain data."));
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

function warn(owner: string, value: unknown, path: Path, advice: string): void {
  const subject = `${owner}: ${nameOf(value)}`;
  warnOnce(subject, `${subject} in ${path.join(".")} arrives as another type, because it travels as JSON. ${advice}`);
}

export function warnOnce(subject: string, message = subject): void {
  if (warned.has(subject) || warned.size === mostWarnings) return;
  warned.add(subject);
  if (typeof globalThis.process?.emitWarning === "function") process.emitWarning(message, "KelpieWarning");
  else console.warn(message);
}
