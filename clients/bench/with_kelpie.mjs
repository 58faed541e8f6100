// Kelpie's TypeScript worker. The argument is its concurrency.
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { count } from "./tally.mjs";

const worker = new Worker(new Kelpie(), { concurrency: Number(process.argv[2]) });
await worker.handle(defineJob("mail", { queue: "bench" }), async ({ n }) => count(n)).run();
