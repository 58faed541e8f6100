// A TestKelpie with the option flows, which starts a real server.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { BadInput, Discard, defineJob, FlowExists, Snooze, Step } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { skip } from "./dev-node.js";

const binary = path.resolve(process.env.KELPIE_TEST_BINARY ?? "");
process.env.KELPIE_BINARY = binary;

const work = defineJob<unknown>("work", { backoff: { delay: "1h" } });
const other = defineJob<unknown>("other", { queue: "others" });
const echo = defineJob<unknown>("echo"); // also a sample kind of the server

function open(t: TestContext): { kelpie: TestKelpie; worker: Worker } {
  const kelpie = new TestKelpie({ flows: true });
  t.after(() => kelpie.close());
  return { kelpie, worker: new Worker(kelpie, { onError: () => {} }) };
}

test("drain runs a whole flow that a job starts, with delays, retries, added jobs and inputs", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  const begin = defineJob("begin");
  const mail = defineJob<number>("mail");
  const mails: number[] = [];
  const steps = [
    Step.job("scan", work.request(30, { delay: "2h" }), { addsTo: "sizes" }),
    Step.batch("sizes", other, [100], { after: "scan" }),
    Step.job("sum", echo.request(), { inputs: "sizes" }),
  ];
  worker
    .handle(begin, async () => void (await kelpie.startFlow(steps, { id: "f" })))
    .handle(work, (count, job) => {
      for (let n = 1; n <= Number(count); n++) job.add("sizes", n);
      if (job.attempt < 3) throw new Error("not yet");
    })
    .handle(other, (n) => n)
    .handle(echo, async (_, job) => {
      let sum = 0;
      for await (const n of job.results<number>("sizes")) sum += n;
      await kelpie.enqueue(mail, sum);
    })
    .handle(mail, (sum) => void mails.push(sum));
  await kelpie.enqueue(begin);
  await kelpie.drain(worker);

  assert.deepEqual(mails, [565]);
  assert.equal((await kelpie.flow("f").get()).state, "completed");
  assert.deepEqual([kelpie.jobs(work)[0]?.runs, kelpie.jobs(other).length], [3, 31]);
  assert.equal(kelpie.startedFlows().get("f")?.length, 4);
  await assert.rejects(kelpie.startFlow(steps, { id: "f" }), FlowExists);
  await assert.rejects(kelpie.startFlow([Step.job("a", work.request(), { after: "z" })]), BadInput);
});

test("a dead step starts the one with when: failed, and a retry of the flow runs it again", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  let isBroken = true;
  const alarms: unknown[] = [];
  worker
    .handle(work, () => {
      if (isBroken) throw new Error("no paper");
    })
    .handle(other, async (_, job) => {
      for await (const { error } of job.inputs()) alarms.push(error);
    });
  const flow = await kelpie.startFlow([
    Step.job("print", work.request()),
    Step.job("alarm", other.request(), { inputs: "print", when: "failed" }),
  ]);
  await kelpie.drain(worker);
  assert.match(String(alarms), /no paper/);
  assert.deepEqual([(await flow.get()).state, kelpie.jobs(work)[0]?.runs], ["failed", 3]);

  isBroken = false;
  await flow.retry();
  await kelpie.drain(worker);
  assert.deepEqual([(await flow.get()).state, kelpie.jobs(work)[0]?.state], ["completed", "completed"]);
});

test("a step waits for a signal, for the next drain, or for a worker with its kind", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  let snoozes = 1;
  worker.handle(work, async (name, job) => {
    const answer = await job.waitFor(String(name), "72h");
    if (snoozes-- > 0) throw new Snooze("1h");
    return answer;
  });
  const flow = await kelpie.startFlow([
    Step.batch("ask", work, ["early", "late", "never"]),
    Step.job("end", other.request(), { after: "ask" }),
  ]);
  for await (const { id, index } of flow.jobs("ask")) {
    if (index > 0) continue;
    while (
      !(await kelpie
        .job(work, id)
        .state()
        .catch(() => undefined))
    )
      await sleep(5);
    await kelpie.job(work, id).signal("early", 1);
  }
  const states = (): string[] => kelpie.jobs(work).map((job) => `${job.waitsFor ?? job.state} ${job.result}`);
  await kelpie.drain(worker);
  assert.deepEqual(states(), ["delayed undefined", "late undefined", "never undefined"]);

  await kelpie.job(work, kelpie.jobs(work)[1]?.id as string).signal("late", 2);
  await kelpie.drain(worker);
  assert.deepEqual(states(), ["completed 1", "completed 2", "never undefined"]);

  await kelpie.drain(worker, { timeOutWaits: true });
  assert.deepEqual(
    (await flow.get()).steps.map(({ state }) => state),
    ["completed", "running"],
  );
  await kelpie.drain(new Worker(kelpie).handle(other, () => {}));
  assert.equal((await flow.get()).state, "completed");
});

test("a cancel reaches a step that waits, by its flow or by its job", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  worker.handle(work, (_, job) => job.waitFor("go", "1h"));
  const first = await kelpie.startFlow([Step.job("a", work.request(1))]);
  await kelpie.drain(worker);
  const second = await kelpie.startFlow([Step.job("a", work.request(2))]);
  await kelpie.drain(worker);
  await first.cancel();
  await kelpie.job(work, kelpie.jobs(work)[1]?.id as string).cancel();
  await kelpie.drain(worker);
  assert.deepEqual([(await first.get()).state, (await second.get()).state], ["cancelled", "failed"]);
  assert.deepEqual(
    kelpie.jobs().map(({ state }) => state),
    ["cancelled", "cancelled"],
  );
});

test("drain returns while a strict group is blocked", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  const ran: unknown[] = [];
  const run = async (data: unknown, job: { waitFor(name: string, timeout: string): unknown }): Promise<void> => {
    ran.push(data);
    if (data === "dies") throw new Discard("no");
    if (data === "waits") await job.waitFor("go", "1h");
  };
  worker.handle(work, run).handle(other, run);
  const inGroup = (group: string, ...data: string[]) => Step.batch("a", work, data, { group, order: "strict" });
  await kelpie.startFlow([
    inGroup("g", "dies", "held"),
    Step.job("alarm", other.request("alarm"), { after: "a", when: "failed" }),
  ]);
  await kelpie.drain(worker);
  await kelpie.startFlow([inGroup("g", "behind the dead job")]);
  await kelpie.startFlow([inGroup("h", "waits", "behind the wait")]);
  await kelpie.drain(worker);
  assert.deepEqual(ran, ["dies", "alarm", "waits"]);
});

test("twice and interruptions apply to steps, also with fake timers", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  worker.handle(work, (_, job) => job.add("b", 1)).handle(other, (_, job) => job.save("n", 1));
  const steps = [Step.job("a", work.request(), { addsTo: "b" }), Step.batch("b", other, [], { after: "a" })];
  await kelpie.startFlow(steps, { id: "f" });
  await kelpie.drain(worker, { twice: true });
  assert.deepEqual(
    kelpie.jobs().map(({ runs }) => runs),
    [2, 3],
  );

  kelpie.clear();
  await kelpie.startFlow(steps, { id: "f" });
  await kelpie.drain(worker, { interruptions: 1 });
  assert.deepEqual(
    kelpie.jobs().map(({ runs }) => runs),
    [1, 2],
  );
});

test("drain fails if a step outlasts its timeout", { skip }, async (t) => {
  const { kelpie, worker } = open(t);
  const flow = await kelpie.startFlow([Step.job("slow", work.request(0, { timeout: "1ms", maxAttempts: 1 }))]);
  worker.handle(work, () => flow.wait({ timeout: "1m" }));
  await assert.rejects(kelpie.drain(worker), /step slow of flow .* has outlasted its timeout/);
});

/** Runs a flow in a process that does not close its TestKelpie. */
function runIn(folder: string, env: Record<string, string>): Promise<{ stdout: string }> {
  const code = `
    const { Step } = await import("${import.meta.resolve("@kelpiehq/client")}");
    const { TestKelpie } = await import("${import.meta.resolve("@kelpiehq/client/testing")}");
    const flow = await new TestKelpie({ flows: true }).startFlow([Step.job("a", { kind: "a" })]);
    console.log((await flow.get()).state);`;
  const options = { cwd: folder, env: { PATH: "", ...env }, timeout: 120_000 };
  return promisify(execFile)(process.execPath, ["--input-type=module", "-e", code], options);
}

function emptyFolder(t: TestContext): string {
  const folder = mkdtempSync(path.join(tmpdir(), "kelpie-test-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

test("the server is found on the PATH or in its package, and ends with the process", { skip }, async (t) => {
  const folder = emptyFolder(t);
  await assert.rejects(runIn(folder, {}), /needs the Kelpie server: install the package @kelpiehq\/server/);
  await assert.rejects(runIn(folder, { KELPIE_BINARY: folder }), /KELPIE_BINARY .*: must be the path of the program/);

  mkdirSync(`${folder}/bin`);
  symlinkSync(binary, `${folder}/bin/kelpie`);
  assert.equal((await runIn(folder, { PATH: `${folder}/bin`, KELPIE_WORKERS: "bad" })).stdout, "running\n");

  const server = `${folder}/node_modules/@kelpiehq/server`;
  mkdirSync(server, { recursive: true });
  writeFileSync(`${server}/index.js`, `exports.binaryPath = () => "${server}/run";`);
  const script = `#!/bin/sh\n"${binary}" "$@"\necho $? >"${folder}/code"\n`;
  writeFileSync(`${server}/run`, script, { mode: 0o755 });
  writeFileSync(`${folder}/code`, "");
  assert.equal((await runIn(folder, {})).stdout, "running\n");
  const deadline = Date.now() + 120_000;
  while (readFileSync(`${folder}/code`, "utf8") === "" && Date.now() < deadline) await sleep(20);
  assert.equal(readFileSync(`${folder}/code`, "utf8"), "0\n");
});

test("a server that cannot start says why", async (t) => {
  const folder = emptyFolder(t);
  writeFileSync(`${folder}/old`, "#!/bin/sh\necho 'unknown flag: --json' >&2\nexit 64\n", { mode: 0o755 });
  await assert.rejects(runIn(folder, { KELPIE_BINARY: "old" }), /old dev has ended with 64: unknown flag: --json/);
});

test("a call for a flow names the option that it needs", async () => {
  await assert.rejects(new TestKelpie().flow("album").get(), /the option flows: true/);
});
