// A flow with BullMQ's FlowProducer. See time_flow.mjs.
import { FlowProducer, Worker } from "bullmq";
import { Redis } from "ioredis";
import { chainSteps, concurrency, handlers, timeFlow } from "./time_flow.mjs";

const connection = new Redis(process.env.BENCH_REDIS, { maxRetriesPerRequest: null });
const producer = new FlowProducer({ connection });
const worker = new Worker("bench", ({ name, data }) => handlers[name](data), { connection, concurrency });

function startBatch(payloads) {
  const children = payloads.map((data) => ({ name: "mail", queueName: "bench", data }));
  return producer.add({ name: "report", queueName: "bench", children });
}

/** A child runs before its parent, so the first job of a chain is the innermost. */
function startChain(data) {
  let children = [];
  for (const name of chainSteps) children = [{ name, queueName: "bench", data, children }];
  return producer.add(children[0]);
}

await timeFlow(startBatch, startChain);
await worker.close();
await connection.quit();
