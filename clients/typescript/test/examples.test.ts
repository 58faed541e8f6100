// Runs the examples of the README and of the manual against `kelpie dev`. They use the installed
// tarball if KELPIE_TEST_TYPESCRIPT names a project with it, as in make test-clients.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Kelpie } from "@kelpiehq/client";
import { build } from "esbuild";
import { cleanEnv, skip, start, startNode } from "./dev-node.js";

const exec = promisify(execFile);

/** Writes files into a new folder of the project, which has the tools of this package, and checks their types. */
async function checkTypes(files: [name: string, code: string][]): Promise<string> {
  const folder = mkdtempSync(path.resolve(process.env.KELPIE_TEST_TYPESCRIPT ?? "build", "example-"));
  symlinkSync(path.resolve("node_modules"), `${folder}/node_modules`);
  for (const [name, code] of files) writeFileSync(`${folder}/${name}`, code);
  const compilerOptions = { rootDir: ".", noEmit: true };
  const config = { extends: path.resolve("tsconfig.json"), compilerOptions, include: ["*.ts"] };
  writeFileSync(`${folder}/tsconfig.json`, JSON.stringify(config));
  await exec("node_modules/.bin/tsc", ["-p", folder]).catch(({ stdout }) => assert.fail(stdout));
  return folder;
}

const page = (name: string) => `../../docs/${name}.md`;

/** Checks the types of the blocks whose first line names a file, bundles each, and returns their folder. */
async function compile(...pages: string[]): Promise<string> {
  const text = pages.map((file) => readFileSync(file, "utf8")).join("");
  const blocks = [...text.matchAll(/```ts\n\/\/ (\S+\.ts)\n(.*?)```/gs)];
  const folder = await checkTypes(blocks.map(([, name, code]) => [name as string, code as string]));
  const entryPoints = blocks.map(([, name]) => `${folder}/${name}`);
  await build({ entryPoints, outdir: folder, bundle: true, minify: true, platform: "node", format: "esm" });
  return folder;
}

test("the README enqueues, works and tests", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile("README.md")]);
  const worker = start(t, process.execPath, [`${folder}/worker.js`], { KELPIE_API });
  const env = { ...cleanEnv, KELPIE_API, NO_COLOR: "1" };
  assert.equal((await exec(process.execPath, [`${folder}/enqueue.js`], { env })).stdout, "3\n");
  await exec(process.execPath, [`${folder}/words.test.js`], { env });

  const kelpie = new Kelpie({ url: KELPIE_API });
  assert.deepEqual(
    (await kelpie.schedules()).map(({ name }) => name),
    ["nightly"],
  );
  await kelpie.removeSchedule("nightly");
  await kelpie.removeSchedule("nightly");
  assert.deepEqual(await kelpie.schedules(), []);

  worker.kill("SIGINT");
  assert.deepEqual(await once(worker, "exit"), [0, null]);
});

test("the producer of the guide hands a job to its worker", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile(page("reference/typescript"))]);
  const worker = start(t, process.execPath, [`${folder}/worker.js`], { KELPIE_API });
  const env = { ...cleanEnv, KELPIE_API, NO_COLOR: "1" };
  assert.equal((await exec(process.execPath, [`${folder}/signup.js`], { env })).stdout, "sent to a@example.org\n");

  worker.kill("SIGTERM");
  assert.deepEqual(await once(worker, "exit"), [0, null]);
});

test("the flow of the guide runs", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile(page("guides/flows"))]);
  const env = { ...cleanEnv, KELPIE_API, NO_COLOR: "1" };
  assert.equal((await exec(process.execPath, [`${folder}/publish.js`], { env })).stdout, "completed\n25\n");
});

test("the handlers of the guides pass their tests", { skip }, async () => {
  const guides = ["guides/flows", "guides/long-jobs", "migrate/bullmq", "guides/testing"];
  const folder = await compile(...guides.map(page), "test/guides.md");
  const env = { ...cleanEnv, KELPIE_BINARY: process.env.KELPIE_TEST_BINARY };
  for (const name of ["albums", "orders", "alarm", "invoices", "mails"]) {
    await exec(process.execPath, [`${folder}/${name}.test.js`], { env });
  }
});

test("the handler of the guide runs in a thread", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile(page("reference/typescript-worker"))]);
  start(t, process.execPath, [`${folder}/hasher.js`], { KELPIE_API });
  const job = await new Kelpie({ url: KELPIE_API }).enqueue("hash", { text: "a" }, { queue: "cpu", keepResult: true });
  assert.match(String(await job.result()), /^[0-9a-f]{8}$/);
});

test("a wrong argument fails tsc", async () => {
  const marked = readFileSync("test/types.ts", "utf8");
  await checkTypes([["types.ts", marked]]);
  await assert.rejects(checkTypes([["types.ts", marked.replace("@ts-expect-error", "")]]), /error TS/);
});
