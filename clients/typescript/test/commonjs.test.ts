// Uses the installed tarball in a CommonJS project, with Jest and the oldest supported TypeScript from ../commonjs.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { cleanEnv, skip as noBinary, startNode } from "./dev-node.js";

const installed = process.env.KELPIE_TEST_TYPESCRIPT;
const tools = path.resolve("../commonjs/node_modules");
const skip = noBinary || (!(installed && existsSync(tools)) && "run make test-clients");

const app = `
import { defineJob, Discard, JobDead, Kelpie } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";

const half = defineJob<{ n: number }, number>("half", { keepResult: true });

export async function halves(kelpie: Kelpie): Promise<unknown[]> {
  const worker = new Worker(kelpie, { manageProcess: false, onError: () => {} }).handle(half, ({ n }) => {
    if (n % 2) throw new Discard("odd");
    return n / 2;
  });
  const jobs = await Promise.all([2, 3, 4, 6].map((n) => kelpie.enqueue(half, { n })));
  if (kelpie instanceof TestKelpie) await kelpie.drain(worker);
  else void worker.run();
  const results = await Promise.all(jobs.map((job) => job.result().catch((error) => error instanceof JobDead)));
  await worker.close();
  return results;
}

// @ts-expect-error the types are real
void (() => half.request({ n: "1" }));
`;

const main = `
const { Kelpie } = require("@kelpiehq/client");
require("./app.js").halves(new Kelpie()).then((results) => console.log(JSON.stringify(results)));
`;

const suite = `
const { Kelpie } = require("@kelpiehq/client");
const { TestKelpie } = require("@kelpiehq/client/testing");
const { halves } = require("./app.js");

test("without a node", async () => expect(await halves(new TestKelpie())).toEqual([1, true, 2, 3]));
test("with a node", async () => expect(await halves(new Kelpie())).toEqual([1, true, 2, 3]));
test("with fake timers", async () => {
  jest.useFakeTimers();
  const kelpie = new Kelpie();
  await Promise.all([1, 2, 3, 4].map((n) => kelpie.enqueue("other", n, { queue: "other" })));
});
test("with objects of two realms", async () => {
  const kelpie = new TestKelpie();
  await kelpie.enqueue("other", structuredClone({ list: [{}] }));
  await expect(kelpie.enqueue("other", structuredClone(new Map()))).rejects.toThrow("a Map");
});
`;

const twoCopies = `
const assert = require("node:assert/strict");
const one = require("@kelpiehq/client");
import("@kelpiehq/client").then((other) => {
  assert.notEqual(one.Discard, other.Discard);
  assert.ok(new one.Discard("a") instanceof other.Discard && new other.Snooze(1) instanceof one.Snooze);
  assert.ok(new one.QueueFull("a") instanceof other.Unavailable);
  assert.ok(!(new one.Unavailable("a") instanceof other.QueueFull));
  assert.ok(!(new one.Discard("a") instanceof class extends other.Discard {}));
});
`;

test("a CommonJS project compiles, runs, and passes its tests in Jest", { skip }, async (t) => {
  const cwd = mkdtempSync(`${installed}/commonjs-`);
  symlinkSync(tools, `${cwd}/node_modules`);
  const files = { "package.json": "{}", "app.ts": app, "main.js": main, "app.test.js": suite, "copies.js": twoCopies };
  for (const [name, text] of Object.entries(files)) writeFileSync(`${cwd}/${name}`, text);
  const env = { ...cleanEnv, KELPIE_API: await startNode(t) };
  const node = (args: string): Promise<{ stdout: string; stderr: string }> =>
    promisify(execFile)(process.execPath, args.split(" "), { cwd, env }).catch(({ stdout, stderr }) =>
      assert.fail(`node ${args}: ${stdout}${stderr}`),
    );

  const tsc = "node_modules/typescript/bin/tsc app.ts --strict --target es2022 --typeRoots none";
  await Promise.all([
    node(`${tsc} --module commonjs --lib es2022,dom --skipDefaultLibCheck`),
    node(`${tsc} --module nodenext --lib es2022 --skipLibCheck --noEmit`),
  ]);
  for (const args of ["main.js", "--no-experimental-require-module main.js"]) {
    assert.equal((await node(args)).stdout, "[1,true,2,3]\n");
  }
  await node("--no-experimental-require-module copies.js");
  const jest = await node("node_modules/jest/bin/jest.js --no-watchman --cacheDirectory cache --testTimeout 60000");
  assert.match(jest.stderr, /4 passed/);
  assert.doesNotMatch(jest.stderr, /KelpieWarning/);
});
