// Runs the examples of the README and of the guide against `kelpie dev`. They use the installed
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
import { cleanEnv, printed, skip, start, startNode } from "./dev-node.js";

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

/** Checks the types of a page's blocks, bundles each one, and returns their folder. The first line names its file. */
async function compile(page: string): Promise<string> {
  const blocks = [...readFileSync(page, "utf8").matchAll(/```ts\n\/\/ (\S+)\n(.*?)```/gs)];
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

test("the web server of the guide hands a job to its worker", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile("../../docs/typescript.md")]);
  const worker = start(t, process.execPath, [`${folder}/worker.js`], { KELPIE_API });
  const server = start(t, process.execPath, [`${folder}/server.js`], { KELPIE_API, PORT: "0", NO_COLOR: "1" });
  const site = `http://127.0.0.1:${await printed(server, /port: (\d+) /)}`;
  const signUp = (email: string): Promise<Response> =>
    fetch(`${site}/signup`, { method: "POST", body: JSON.stringify({ email }) });

  assert.equal((await signUp("nobody")).status, 400);
  const { id } = (await (await signUp("a@example.org")).json()) as { id: string };
  assert.equal(await new Kelpie({ url: KELPIE_API }).job("mail", id).result(), "sent to a@example.org");
  assert.deepEqual(await (await fetch(`${site}/jobs/${id}`)).json(), { state: "completed" });
  assert.equal((await fetch(`${site}/jobs/unknown`)).status, 404);

  worker.kill("SIGTERM");
  assert.deepEqual(await once(worker, "exit"), [0, null]);
});

test("the flow of the guide runs, and so do the tests of the guide", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile("../../docs/typescript.md")]);
  const env = { ...cleanEnv, KELPIE_API, NO_COLOR: "1" };
  await exec(process.execPath, [`${folder}/albums.test.js`], { env });
  await exec(process.execPath, [`${folder}/orders.test.js`], { env });
  assert.equal((await exec(process.execPath, [`${folder}/publish.js`], { env })).stdout, "completed\n25\n");
});

test("the handler of the guide runs in a thread", { skip }, async (t) => {
  const [KELPIE_API, folder] = await Promise.all([startNode(t), compile("../../docs/typescript.md")]);
  start(t, process.execPath, [`${folder}/hasher.js`], { KELPIE_API });
  const job = await new Kelpie({ url: KELPIE_API }).enqueue("hash", { text: "a" }, { queue: "cpu", keepResult: true });
  assert.match(String(await job.result()), /^[0-9a-f]{8}$/);
});

test("a wrong argument fails tsc", async () => {
  const marked = readFileSync("test/types.ts", "utf8");
  await checkTypes([["types.ts", marked]]);
  await assert.rejects(checkTypes([["types.ts", marked.replace("@ts-expect-error", "")]]), /error TS/);
});
