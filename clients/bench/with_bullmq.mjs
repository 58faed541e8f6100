// BullMQ's worker. The argument is its concurrency. Without one it enqueues the payloads on stdin.
import { text } from "node:stream/consumers";
import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { count } from "./tally.mjs";

const concurrency = Number(process.argv[2]);
const connection = new Redis(process.env.BENCH_REDIS, { maxRetriesPerRequest: null });

if (concurrency) {
  const worker = new Worker("bench", async ({ data }) => count(data.n), { connection, concurrency });
  process.on("SIGTERM", () => worker.close().then(() => connection.quit()));
} else {
  const queue = new Queue("bench", { connection, defaultJobOptions: { removeOnComplete: true } });
  const lines = (await text(process.stdin)).trim().split("\n");
  while (lines.length > 0) {
    await queue.addBulk(lines.splice(0, 1000).map((line) => ({ name: "mail", data: JSON.parse(line) })));
  }
  await connection.quit();
}
