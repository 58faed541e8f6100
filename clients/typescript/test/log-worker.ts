// A program for log.test.ts: a worker without a logger. Each of its jobs fails, and so logs a line.

import { execFileSync } from "node:child_process";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";

await new Worker(new Kelpie({ requestTimeout: "1m" }), { lease: "1h", concurrency: 100, shutdownTimeout: 200 })
  .handle(defineJob<string>("work", { queue: "q" }), (what) => {
    if (what === "crash") process.kill(process.pid, "SIGKILL");
    if (what === "inherit") execFileSync("true", { stdio: "inherit" }); // this makes stderr blocking
    if (what === "spin") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    throw new Error("x".repeat(10_000));
  })
  .run();
