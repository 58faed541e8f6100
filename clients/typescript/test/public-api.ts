// Lists the public names and signatures of the built package, and compares them with the released lists.
// As a program it prints the lines that released-api.txt lacks.

import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), "utf8");

export function releasedLines(): string[] {
  return read("test/released-api.txt").match(/^[^#\n].*/gm) ?? [];
}

/** Returns the declaration files by path. An entry point has the name that programs import instead. */
export function readPackage(): Map<string, string> {
  const { name, exports } = JSON.parse(read("package.json")) as {
    name: string;
    exports: Record<string, { require?: { types: string } }>;
  };
  const entries = new Map(Object.entries(exports).map(([path, to]) => [to.require?.types, name + path.slice(1)]));
  const files = readdirSync(new URL("../dist/cjs", import.meta.url), { recursive: true, encoding: "utf8" });
  const paths = files.filter((file) => file.endsWith(".d.ts")).map((file) => `./dist/cjs/${file}`);
  return new Map(paths.sort().map((path) => [entries.get(path) ?? path, read(path)]));
}

/** Splits a text at the separators that are outside of brackets. */
function split(text: string, separators: string): string[] {
  const parts = [""];
  let depth = 0;
  for (const [token] of text.matchAll(/"[^"]*"|=>|./gs)) {
    if (/^[([{<]$/.test(token)) depth++;
    if (/^[)\]}>]$/.test(token)) depth--;
    if (depth === 0 && separators.includes(token)) parts.push("");
    else parts[parts.length - 1] += token;
  }
  return parts.map((part) => part.trim()).filter((part) => part !== "");
}

/** Returns each statement of a declaration file as one line. */
function statements(file: string): string[] {
  return split(file.replace(/\/\*.*?\*\//gs, ""), "\n").map((statement) =>
    statement
      .replace(/\s+/g, " ")
      .replace(/\( /g, "(")
      .replace(/\{[\w, ]+\}(?=\??:)/g, "options") // a parameter that is taken apart has no name
      .replace(/;$/, ""),
  );
}

/** Returns the lines of a declaration: one for each member of a class, interface or constant object. */
function linesOf(name: string, kind: string, rest: string): string[] {
  const body = kind === "function" || kind === "type" ? null : /^(.*?):? \{(.*)\}$/.exec(rest);
  if (!body) return [name + rest];
  const members = split(body[2] ?? "", ";").filter((member) => !/^(#|private )/.test(member));
  const named = members.map((member) => member.replace(/^readonly /, "").replace(/^static /, "static."));
  return [`${name} ${kind}${body[1]}`, ...named.map((member) => `${name}.${member}`)];
}

/** Lists what the entry points export, and the types that these declarations refer to. */
export function listApi(files: Map<string, string>): string[] {
  const lines: string[] = [];
  const declared = new Map<string, string[]>();
  const wanted = new Set<string>();
  for (const [path, file] of files) {
    for (const statement of statements(file)) {
      const [, kind = "", name = "", rest = ""] =
        /^(?:export )?(?:declare )?(class|interface|type|function|const) (\w+)(.*)/.exec(statement) ?? [];
      if (name) declared.set(name, [...(declared.get(name) ?? []), ...linesOf(name, kind, rest)]);
      if (path.startsWith(".") || !statement.startsWith("export ")) continue;
      const [, onlyTypes = "", list = name] = /^export (type )?\{(.*?)\}/.exec(statement) ?? [];
      for (const item of split(list, ",")) {
        const exported = item.replace(/^type /, "");
        lines.push(`${path} exports ${exported}`);
        if (!onlyTypes && item === exported) lines.push(`${path} exports the value ${exported}`);
        wanted.add(exported);
      }
    }
  }
  for (const name of wanted) {
    for (const line of declared.get(name) ?? []) {
      lines.push(line);
      for (const [used] of line.matchAll(/\b[A-Z]\w*|(?<=typeof )\w+/g)) wanted.add(used);
    }
  }
  return lines;
}

// Programs only read objects of these types, so a new field need not be optional.
const results = ["FlowInfo", "FlowJob", "Job", "RecordedJob", "Schedule", "Statement", "StepInfo", "StepWait"];

const subject = (line: string) => /^[^ (<?:]*/.exec(line)?.[0] ?? "";

/** Returns the lines of releases that no longer hold, and new required fields of their interfaces. */
export function breaks(released: string[], now: string[]): string[] {
  const gone = released.filter((old) => !now.some((line) => subject(line) === subject(old) && keeps(old, line, false)));
  const required = now.filter((line) => {
    const [owner = "", field] = subject(line).split(".");
    const written = released.some((old) => old.startsWith(`${owner} interface`)) && !results.includes(owner);
    return written && field && !isOptional(line) && !released.some((old) => subject(old) === subject(line));
  });
  const omitted = now.filter((line) => omitsReleasedField(line, released));
  return [...gone, ...required, ...omitted];
}

/** Reports whether a released type has lost a field to an Omit. */
function omitsReleasedField(line: string, released: string[]): boolean {
  const [, type, keys = ""] = /Omit<(\w+), (.*)>/.exec(line) ?? [];
  const old = released.find((one) => subject(one) === subject(line));
  const added = split(keys, "|").filter((key) => old !== undefined && !old.includes(key));
  return added.some((key) => released.some((one) => subject(one) === `${type}.${key.slice(1, -1)}`));
}

const isOptional = (item: string) => /^(\.\.\.|(readonly )?[^ (<:]*\?|\w+ = )/.test(item);

/**
 * Reports whether a program for the old member, parameter or type works with the new one. An input
 * may become optional and accept more types. Any union may get more strings.
 */
function keeps(old: string, now: string, input: boolean): boolean {
  if (old === now) return true;
  const [oldName = "", ...oldType] = split(old, ":=");
  const [name = "", ...type] = split(now, ":=");
  if (oldType.length > 0) {
    const accepts = input || oldName.endsWith("?") || split(old, "=").length > 1;
    const sameName = keepsBrackets(oldName, name, input) || (input && name === `${oldName}?`);
    return sameName && oldType.length === type.length && oldType.every((one, i) => keeps(one, type[i] ?? "", accepts));
  }
  const [oldChoices, choices] = [split(old, "|"), split(now, "|")];
  const matches = (a: string) => (b: string) => keepsBrackets(a, b, input);
  const added = choices.filter((choice) => !oldChoices.some((one) => matches(one)(choice)));
  return oldChoices.every((one) => choices.some(matches(one))) && (input || added.every((choice) => choice[0] === '"'));
}

/** Compares two texts bracket by bracket. Fields have any order, and new fields and parameters are optional. */
function keepsBrackets(old: string, now: string, input: boolean): boolean {
  const [before, open, oldItems, oldRest] = firstBracket(old);
  const [newBefore, newOpen, items, rest] = firstBracket(now);
  if (before !== newBefore || open !== newOpen) return false;
  if (!open) return true;
  const inner = input || open === "(";
  const partners = oldItems.map((item, i) => (open === "{" ? items.find((one) => keeps(item, one, inner)) : items[i]));
  return (
    oldItems.every((item, i) => keeps(item, partners[i] ?? "", inner)) &&
    items.every((item) => partners.includes(item) || isOptional(item) || (open === "{" && !inner)) &&
    keepsBrackets(oldRest, rest, input)
  );
}

function firstBracket(text: string): [before: string, open: string, items: string[], rest: string] {
  const start = text.search(/[([{<]/);
  if (start < 0) return [text, "", [], ""];
  // With the opening bracket as the first character, split stops at the one that closes it.
  const [bracket = ""] = split(text.slice(start), ")]}>");
  return [
    text.slice(0, start),
    bracket.charAt(0),
    split(bracket.slice(1), ",;"),
    text
      .slice(start + bracket.length)
      .trim()
      .slice(1),
  ];
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const recorded = releasedLines();
  for (const line of listApi(readPackage())) if (!recorded.includes(line)) console.log(line);
}
