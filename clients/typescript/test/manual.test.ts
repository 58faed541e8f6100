// Checks the types of all TypeScript samples of the manual.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";

/** Blocks that name no file are one module, which begins with this. */
const head = `import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
const kelpie = new Kelpie();
const worker = new Worker(kelpie);
`;

const compact = (code: string) => code.replace(/^\/\/ \S+\.ts\n/, "").replace(/\s/g, "");

/** Returns the source of the examples, whose own tests check it. */
function examples(): string {
  return ["typescript", "nestjs/src", "nestjs/test"]
    .map((folder) => `../../examples/${folder}`)
    .flatMap((folder) => readdirSync(folder, { recursive: true }).map((name) => `${folder}/${name}`))
    .filter((file) => file.endsWith(".ts") && !file.includes("node_modules"))
    .map((file) => compact(readFileSync(file, "utf8")))
    .join("");
}

test("the samples of the manual have the right types", () => {
  const folder = mkdtempSync(path.resolve("build", "manual-"));
  const checked = examples();
  const files = readdirSync("../../docs", { recursive: true, encoding: "utf8" });
  const pages = files.filter((name) => name.endsWith(".md"));
  assert.ok(pages.length >= 90, `found only ${pages.length} pages`);
  for (const page of pages) {
    mkdirSync(`${folder}/${page}`, { recursive: true });
    writeFileSync(`${folder}/${page}/sample.ts`, head);
    for (const [, code = ""] of readFileSync(`../../docs/${page}`, "utf8").matchAll(/^ *```ts\n(.*?)^ *```$/gms)) {
      if (checked.includes(compact(code))) continue;
      const file = `${folder}/${page}/${/^\/\/ (\S+\.ts)\b/.exec(code)?.[1] ?? "sample.ts"}`;
      mkdirSync(path.dirname(file), { recursive: true });
      appendFileSync(file, code);
    }
  }
  const compilerOptions = { rootDir: "../..", noEmit: true, noUnusedLocals: false };
  const config = { extends: path.resolve("tsconfig.json"), compilerOptions, include: ["**/*.ts"], exclude: [] };
  writeFileSync(`${folder}/tsconfig.json`, JSON.stringify(config));
  const tsc = spawnSync("node_modules/.bin/tsc", ["-p", folder], { encoding: "utf8" });
  assert.equal(tsc.status, 0, tsc.stdout);
});
