// A program for service.test.ts. Its argument is the options of its two workers. SIGUSR2 blocks its event loop.

import { execSync } from "node:child_process";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import handler, { type Task } from "./heavy-handlers.js";

const logger = { info: console.log, warn: console.log, error: console.log };
const options = { lease: "1h", logger, ...JSON.parse(String(process.argv[2])) };
const kelpie = new Kelpie({ requestTimeout: "1m" });
const workers = ["first", "second"].map((name) =>
  new Worker(kelpie, { ...options, name })
    .handle(defineJob<Task>("work", { queue: "q" }), handler)
    .handle(defineJob("env", { queue: "q", keepResult: true }), () => String(execSync("env"))),
);
process.on("SIGUSR2", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));
await Promise.all(workers.map((worker) => worker.run()));
