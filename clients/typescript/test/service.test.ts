// A worker as a service: its messages to systemd, and its health checks.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Kelpie } from "@kelpiehq/client";
import { Worker, type WorkerOptions } from "@kelpiehq/client/worker";
import { cleanEnv, printed, skip, start } from "./dev-node.js";
import { type Exchange, Inbox, serve } from "./fake-node.js";
import { LeaseNode, leased, Site } from "./site.js";

// Node has no datagram Unix sockets. The sender is for machines without systemd.
const socket = "import os, socket, sys\ns = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)";
const receiver = `${socket}\ns.bind(sys.argv[1])\nprint("bound")\nwhile True: print(s.recv(4096).decode())`;
const sender = `#!/usr/bin/env python3\n${socket}\ns.sendto("\\n".join(sys.argv[1:]).encode(), os.environ["NOTIFY_SOCKET"])`;

/** A process with two workers, and the socket of its supervisor. */
async function startService(t: TestContext, options: WorkerOptions = {}, env: object = {}) {
  const folder = mkdtempSync(`${tmpdir()}/kelpie-`);
  writeFileSync(`${folder}/systemd-notify`, sender, { mode: 0o755 });
  const supervisor = start(t, "python3", ["-u", "-c", receiver, `${folder}/notify`]);
  const messages = new Inbox<string>();
  createInterface(supervisor.stdout as NodeJS.ReadableStream).on("line", messages.put);
  await messages.take();

  const node = new LeaseNode();
  const program = fileURLToPath(new URL("service-worker.js", import.meta.url));
  const child = start(t, process.execPath, [program, JSON.stringify(options)], {
    KELPIE_API: String(await node.listen(t)),
    KELPIE_HEALTH: "127.0.0.1:0",
    KELPIE_SYSTEMD: "1",
    NOTIFY_SOCKET: `${folder}/notify`,
    WATCHDOG_USEC: "200000",
    PATH: `${cleanEnv.PATH}:${folder}`,
    ...env,
  });
  t.after(() => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true });
  });
  /** Returns the lines before the next one that begins so. */
  const until = async (begin: string): Promise<string[]> => {
    const before: string[] = [];
    for (let line = await messages.take(); !line.startsWith(begin); line = await messages.take()) before.push(line);
    return before;
  };
  return { node, child, folder, messages, until };
}

async function health(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, init);
  const { status, reason } = (await response.json()) as { status: string; reason?: string };
  return `${response.status} ${status}${reason ? `: ${reason}` : ""}`;
}

async function awaitHealth(url: string, want: RegExp): Promise<void> {
  while (!want.test(await health(url))) await sleep(20);
}

test("it is ready when a node has answered each worker, and asks for time at a stop", async (t) => {
  const { node, child, messages, until } = await startService(t, { shutdownTimeout: "1h" });
  const site = await printed(child, /health checks at (\S+)\/readyz/);
  const [first, second] = [await node.polls.take(), await node.polls.take()];
  assert.equal(first.json().wait, "0ms");
  node.polls.put(first);
  await node.deliver(leased("a", { kind: "env" }));
  const { result } = await node.settled.take();
  assert.match(String(result), /^PATH=/m);
  assert.doesNotMatch(String(result), /NOTIFY_SOCKET|WATCHDOG_/);
  assert.equal(await health(`${site}/readyz`), "503 not ready: no node has answered yet");
  assert.equal(await health(`${site}/livez`), "200 ok");
  assert.ok(![...(await until("WATCHDOG=1")), ...messages.items].includes("READY=1"));

  second.reply(200, []);
  await until("READY=1");
  assert.equal(await health(`${site}/readyz?full`), "200 ready");
  assert.match(await health(`${site}/readyz`, { method: "POST" }), /^405/);
  assert.match(await health(`${site}/metrics`), /^404/);

  const exit = once(child, "exit");
  child.kill("SIGTERM");
  await until("STOPPING=1");
  assert.equal(await messages.take(), "EXTEND_TIMEOUT_USEC=3727000000");
  node.endPolls();
  assert.deepEqual(await exit, [0, null]);
});

test("the watchdog goes on without nodes and while a job blocks, but not while other code does", async (t) => {
  const { node, child, folder, messages, until } = await startService(t, { stuckTimeout: 300 });
  const url = await printed(child, /health checks at (\S+)/);
  const threeMore = async (): Promise<void> => {
    messages.items.length = 0;
    for (let i = 0; i < 3; i++) await until("WATCHDOG=1");
  };
  node.onPoll = (poll: Exchange) => poll.refuse(503, "unavailable");
  node.polls.items.splice(0).forEach(node.onPoll);
  await awaitHealth(url, /^503 not ready: no node is available: http.*it is unavailable/);
  await threeMore();

  const blocking = printed(child, /^(blocker)$/m);
  node.onPoll = node.polls.put;
  await node.deliver(leased("blocker", { payload: { what: "block", file: `${folder}/gate` } }));
  await blocking;
  await threeMore();
  writeFileSync(`${folder}/gate`, "");
  await node.settled.take();
  node.endPolls();
  await awaitHealth(url, /^200/);

  messages.items.length = 0;
  child.kill("SIGUSR2");
  await awaitHealth(url, /^503 not ready: the event loop is blocked$/);
  await until("STATUS=the event loop is blocked");
  await sleep(300); // three messages would be due
  child.kill("SIGTERM");
  assert.ok(!(await until("STOPPING=1")).includes("WATCHDOG=1"));
});

test("the watchdog of another process is left alone", async (t) => {
  const { node, until } = await startService(t, {}, { WATCHDOG_PID: "1" });
  node.endPolls();
  assert.ok(!(await until("READY=1")).includes("WATCHDOG=1"));
});

test("by default a worker leaves systemd to the program", async (t) => {
  const { node, messages } = await startService(t, {}, { KELPIE_SYSTEMD: "" });
  await node.deliver(leased("a", { kind: "env" }));
  assert.match(String((await node.settled.take()).result), /^NOTIFY_SOCKET=/m);
  assert.deepEqual(messages.items, []);
});

test("without systemd-notify it warns, and works", async (t) => {
  const { node, child } = await startService(t, {}, { PATH: "/nonexistent" });
  assert.match(await printed(child, /(cannot send to systemd.*)/), /systemd-notify ENOENT/);
  await node.deliver(leased("a", { payload: { what: "thread" } }));
  assert.equal((await node.settled.take()).outcome, "completed");
});

test("kelpie health asks a worker", { skip }, async (t) => {
  const lines = new Inbox<string>();
  const logger = { info: lines.put, warn: () => {}, error: () => {} };
  const site = await Site.start(t, { health: "127.0.0.1:0", logger }, (worker) => worker.pause());
  await lines.take();
  const address = String(/\/\/(\S+)\/readyz/.exec(await lines.take())?.[1]);
  const ask = () => promisify(execFile)(String(process.env.KELPIE_TEST_BINARY), ["health", "--http", address]);
  await awaitHealth(`http://${address}/readyz`, /paused/);
  await assert.rejects(ask(), { code: 1, stdout: "not ready: paused\n" });

  site.worker.resume();
  await site.deliver(leased("a"));
  const { resolve } = await site.started.take();
  assert.equal((await ask()).stdout, "ready\n");
  const closed = site.close();
  await awaitHealth(`http://${address}/readyz`, /^503 not ready: draining$/);
  resolve();
  await closed;
});

test("a wrong or taken health address is an error", async (t) => {
  for (const health of ["9747", "host:", "host:65536", "http://host:1", "::1:80"]) {
    assert.throws(() => new Worker(new Kelpie(), { health }), /must be HOST:PORT or off/);
  }
  for (const health of [":9747", "[::1]:9747", "off"]) new Worker(new Kelpie(), { health });
  const [taken] = await serve(t, 1, () => {});
  const site = await Site.start(t, { health: new URL(String(taken)).host });
  site.endPolls();
  await assert.rejects(site.running, /cannot serve the health checks: .*EADDRINUSE/);
});
