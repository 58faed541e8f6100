// The thread of a handler from a module. ../handler-threads.ts starts it.

import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync, readlinkSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import type { InputsPage, ReadInputs } from "../flow-io.js";
import { type FromHandler, packError, type SentError, type ToHandler, unpackError } from "../handler-protocol.js";
import { Attempt } from "../job.js";
import { describe, resultText } from "../outcome.js";
import { onSpawn } from "../spawns.js";

const send = (message: FromHandler): void => parentPort?.postMessage(message);
const reads = new Map<number, (page: InputsPage | undefined, error: SentError | undefined) => void>();
const origin = new AsyncLocalStorage<Attempt>();
let calls = 0;
let current: Attempt | undefined;

const readInputs: ReadInputs = (request) =>
  new Promise((resolve, reject) => {
    reads.set(++calls, (page, error) => (error ? reject(unpackError(error)) : resolve(page as InputsPage)));
    send({ type: "inputs", call: calls, request });
  });

async function run(job: Attempt, keepsResult: boolean): Promise<void> {
  let end: { result: string | undefined } | { error: SentError };
  try {
    const exported = (await import(workerData)).default;
    const handler = exported?.default ?? exported; // a compiler puts the default of CommonJS one level deeper
    if (typeof handler !== "function") throw new TypeError(`${workerData}: its default export must be a function`);
    job.check();
    const result = await origin.run(job, handler, job.data, job);
    end = { result: keepsResult ? resultText(result) : undefined };
  } catch (error) {
    end = { error: packError(error) };
  }
  job.hasReturned = true;
  send({ type: "end", ...end, hold: job.hold, added: job.added, place: job.place });
}

if (existsSync("/proc/thread-self")) send({ type: "task", task: readlinkSync("/proc/thread-self") });
onSpawn(
  () => true,
  (child, pid) => {
    send({ type: "program", pid, running: true });
    child.once("exit", () => send({ type: "program", pid, running: false }));
  },
);
process.on("uncaughtException", (error) => {
  if (process.listenerCount("uncaughtException") > 1) return; // the module handles it
  const job = origin.getStore();
  if (!job?.hasReturned) throw error;
  send({ type: "lateError", text: `job ${job.id} (${job.kind}) has thrown after its end: ${describe(error)}` });
});
parentPort?.on("message", (message: ToHandler) => {
  switch (message.type) {
    case "run":
      current = new Attempt(message.job, (lease, report) => send({ type: "report", lease, report }), readInputs);
      void run(current, message.keepsResult);
      break;
    case "stop":
      current?.stop(message.reason);
      break;
    case "inputs":
      reads.get(message.call)?.(message.page, message.error);
      reads.delete(message.call);
  }
});
