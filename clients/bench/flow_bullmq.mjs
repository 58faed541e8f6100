// A flow with BullMQ's FlowProducer. See time_flow.mjs.
import { FlowProducer, Worker } from "bullmq";
import { Redis } from "ioredis";
import { concurrency, handlers, timeFlow } from "./time_flow.mjs";

const connection = new Redis(process.env.BENCH_REDIS, { maxRetriesPerRequest: null });
const producer = new FlowProducer({ connection });
const worker = new Worker("bench", ({ name, data }) => handlers[name](data), { connection, concurrency });

await timeFlow((payloads) => {
  const children = payloads.map((data) => ({ name: "mail", queueName: "bench", data }));
  return producer.add({ name: "report", queueName: "bench", children });
});
await worker.close();
await connection.quit();
