// A failure in a hook of the worker does not reach the handler.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { defineJob } from "@kelpiehq/client";
import { install } from "@kelpiehq/client/sentry";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { internal } from "./simulated-job.js";

const fail = (): never => assert.fail("broken");

test("a program runs although its tracking fails", async (t) => {
  const warned = t.mock.method(process, "emitWarning", () => {});
  const { onSpawn } = await internal("worker/spawns");
  onSpawn(() => true, fail);
  assert.equal((await promisify(execFile)("echo", ["ran"])).stdout, "ran\n");
  assert.match(String(warned.mock.calls[0]?.arguments[0]), /cannot track a child process.*broken/);
});

test("a job runs although Sentry fails", async (t) => {
  const warned = t.mock.method(process, "emitWarning", () => {});
  const kelpie = new TestKelpie();
  const worker = new Worker(kelpie).handle(defineJob("work"), () => {});
  install(worker, { withIsolationScope: fail, continueTrace: fail, captureException: fail });
  const job = await kelpie.enqueue("work");
  await kelpie.drain(worker);
  assert.deepEqual([await job.state(), warned.mock.callCount()], ["completed", 1]);
});
