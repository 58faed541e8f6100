// A worker whose stderr nobody reads. Each test has a worker in a process of its own.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, mkdtempSync, openSync, rmSync } from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { LeaseNode, leased } from "./site.js";

class Program extends LeaseNode {
  child!: ChildProcess;
  exit!: Promise<unknown>;
  #jobs = 0;

  /** With "pipe", Node.js gives the program a socket, as journald does. */
  static async start(t: TestContext, stderr: number | "pipe"): Promise<Program> {
    const site = new Program();
    const file = fileURLToPath(new URL("log-worker.js", import.meta.url));
    const env = { ...process.env, KELPIE_API: String(await site.listen(t)) };
    site.child = spawn(process.execPath, [file], { env, stdio: ["ignore", "ignore", stderr] });
    site.exit = once(site.child, "exit").then(([code, signal]) => code ?? signal);
    t.after(() => {
      site.child.kill("SIGKILL");
      site.child.stderr?.destroy();
    });
    return site;
  }

  give(payload: string): Promise<unknown> {
    return this.deliver(leased(`j${this.#jobs++}`, { payload }));
  }

  /** Lets jobs fail. Each logs 10 KB. */
  async fail(count: number, payload = "fail"): Promise<void> {
    for (let done = 0; done < count; done++) {
      await this.give(payload);
      assert.equal((await this.settled.take()).outcome, "failed");
    }
  }

  stop(): Promise<unknown> {
    this.endPolls();
    this.child.kill("SIGTERM");
    return this.exit;
  }
}

/** Starts the program with a real pipe, and returns the end from which a test can read. */
async function withPipe(t: TestContext): Promise<[Program, () => Readable]> {
  const folder = mkdtempSync(`${tmpdir()}/kelpie-`);
  execFileSync("mkfifo", [`${folder}/log`]);
  const reader = openSync(`${folder}/log`, constants.O_RDONLY | constants.O_NONBLOCK);
  const writer = openSync(`${folder}/log`, "w");
  rmSync(folder, { recursive: true });
  const site = await Program.start(t, writer);
  closeSync(writer);
  return [site, () => new Socket({ fd: reader, writable: false })];
}

test("with a full pipe jobs run, and each line is written later or counted", async (t) => {
  const [site, read] = await withPipe(t);
  await site.fail(200);
  const log = text(read());
  assert.equal(await site.stop(), 0);
  const written = (await log).match(/^kelpie: job j\d+ \(work\) failed/gm)?.length ?? 0;
  const dropped = /^kelpie: (\d+) lines of the log were dropped/m.exec(await log)?.[1];
  assert.ok(written > 40 && written < 150, `${written} lines were written`);
  assert.equal(Number(dropped), 200 - written);
});

test("SIGTERM ends a worker whose socket is full, also after a program has made it blocking", async (t) => {
  const site = await Program.start(t, "pipe");
  await site.fail(60, "inherit");
  assert.equal(await site.stop(), 0);
});

test("a worker outlives the reader of its log", async (t) => {
  const [site, read] = await withPipe(t);
  read().destroy();
  await site.fail(3);
  assert.equal(await site.stop(), 0);
});

test("a blocked event loop still ends the process while the log is full and blocking", async (t) => {
  const [site] = await withPipe(t);
  await site.fail(20, "inherit");
  await site.give("spin");
  while ((await site.beats.take()).lease !== "j20");
  assert.ok([70, "SIGKILL"].includes((await site.stop()) as string));
});

test("a crash loses no line of a log that is read", async (t) => {
  const [site, read] = await withPipe(t);
  const log = text(read());
  await site.fail(3);
  await site.give("crash");
  assert.equal(await site.exit, "SIGKILL");
  assert.equal((await log).match(/^kelpie: job j\d+ \(work\) failed/gm)?.length, 3);
});
