// BullMQ's worker and producer. See modes.mjs.
import { once } from "node:events";
import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { run } from "./modes.mjs";

const connection = new Redis(process.env.BENCH_REDIS, { maxRetriesPerRequest: null });
const queue = new Queue("bench", { connection, defaultJobOptions: { removeOnComplete: true } });

await run({
  async work(concurrency, handler) {
    const worker = new Worker("bench", ({ data }) => handler(data), { connection, concurrency });
    await once(process, "SIGTERM");
    await worker.close();
  },
  enqueue: (data) => queue.add("mail", data),
  enqueueMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: "mail", data }))),
});
await connection.quit();
