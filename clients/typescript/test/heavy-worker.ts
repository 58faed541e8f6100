// A program for heavy.test.ts. Its arguments are the number of workers and their options.

import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import handler, { type Task } from "./heavy-handlers.js";

const onError = (error: unknown): void => console.error("onError:", (error as Error).stack);
const options = { lease: "1h", heartbeat: 20, onError, ...JSON.parse(String(process.argv[3])) };
const workers = Array.from({ length: Number(process.argv[2]) }, () =>
  new Worker(new Kelpie({ requestTimeout: "1m" }), options)
    .handle(defineJob<Task>("work", { queue: "q" }), handler)
    .handle(defineJob("threads", { queue: "q", keepResult: true }), () => {
      return (process.report.getReport() as { workers: unknown[] }).workers.length;
    })
    .handle(defineJob("thread", { queue: "q", keepResult: true }), new URL("heavy-handlers.js", import.meta.url)),
);
await Promise.all(workers.map((worker) => worker.run()));
