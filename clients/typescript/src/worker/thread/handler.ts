// The code of a thread that runs a CPU-bound handler. ../handler-threads.ts starts it, and sends it one job at a
// time.
//
// The thread imports the user's module, and calls its default export with the payload and a job object. That object
// works as on the main thread, but its logs, saves and other calls travel there as messages. The thread also
// reports each program that the handler starts, so that the main thread can end those programs if it must terminate
// this thread.

import { existsSync, readlinkSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import { Attempt, type JobIo } from "../attempt.js";
import { currentJob } from "../current.js";
import { type FromHandler, packError, type SentError, type ToHandler, unpackError } from "../handler-protocol.js";
import { unhurried } from "../move.js";
import { describe, resultText } from "../outcome.js";
import { awaitExits, isTerminated, namesSigterm } from "../sigterm.js";
import { onSpawn } from "../spawns.js";
import { registerTsx } from "./tsx.js";

/** A dynamic import. ../handler-module.ts passes it in, since this file is compiled to a string. */
declare function importModule(url: string): Promise<{ default?: { default?: unknown } }>;

const send = (message: FromHandler): void => parentPort?.postMessage(message);
let runningPrograms = 0;
const answers = new Map<number, (value: unknown, error: SentError | undefined) => void>();
let loaderReady: Promise<void> | undefined;
let calls = 0;
let current: Attempt | undefined;

function ask<T>(message: FromHandler & { call: number }): Promise<T> {
  return new Promise((resolve, reject) => {
    answers.set(message.call, (value, error) => (error ? reject(unpackError(error)) : resolve(value as T)));
    send(message);
  });
}

const io: JobIo = {
  report: ({ lease }, report) => send({ type: "report", lease, report }),
  output: { write: ({ lease }, text) => send({ type: "output", lease, text }), finish: () => undefined },
  readInputs: (request) => ask({ type: "inputs", call: ++calls, request }),
  // A call after the handler's return is not sent, because the main thread would apply it to the next job.
  callSaved: async (job, write) => (job.hasReturned ? { stop: "lost" } : ask({ type: "saved", call: ++calls, write })),
  timing: async (job) => (job.hasReturned ? unhurried : ask({ type: "timing", call: ++calls })),
  warn(job, warning) {
    if (!job.hasReturned) send({ type: "warning", warning });
  },
};

async function run(job: Attempt, keepsResult: boolean): Promise<void> {
  let end: { result: string | undefined } | { error: SentError; isEnding: boolean };
  try {
    if (workerData.isTypeScript) loaderReady ??= registerTsx(importModule);
    await loaderReady;
    const exported = (await importModule(workerData.module)).default;
    const handler = exported?.default ?? exported; // a compiler puts the default of CommonJS one level deeper
    if (typeof handler !== "function")
      throw new TypeError(`${workerData.module}: its default export must be a function`);
    job.check();
    const result = await currentJob.run(job, () => job.call(handler as () => unknown));
    end = { result: resultText(job, result, keepsResult) };
  } catch (error) {
    if (namesSigterm(error)) send({ type: "terminated" });
    end = { error: packError(error), isEnding: job.ending !== undefined };
    if (!end.isEnding) await awaitExits(() => runningPrograms);
  }
  job.hasReturned = true;
  send({ type: "end", ...end, hold: job.hold, added: job.added, place: job.place });
}

if (existsSync("/proc/thread-self")) send({ type: "task", task: readlinkSync("/proc/thread-self") });
onSpawn(
  () => true,
  (child, pid) => {
    send({ type: "program", pid, running: true });
    runningPrograms++;
    child.once("exit", () => {
      runningPrograms--;
      send({ type: "program", pid, running: false });
      if (isTerminated(child)) send({ type: "terminated" });
    });
  },
);
// An uncaught error of the running job ends this thread, which fails that job. An error of an earlier job is only
// reported, so that it does not fail the innocent job that runs now.
process.on("uncaughtException", (error) => {
  if (process.listenerCount("uncaughtException") > 1) return; // the module handles it
  const job = currentJob.getStore();
  if (!job?.hasReturned) throw error;
  send({ type: "lateError", text: `job ${job.id} (${job.kind}) has thrown after its end: ${describe(error)}` });
});
parentPort?.on("message", (message: ToHandler) => {
  switch (message.type) {
    case "run":
      current = new Attempt(message.job, io);
      void run(current, message.keepsResult);
      break;
    case "stop":
      current?.stop(message.reason);
      break;
    case "answer":
      answers.get(message.call)?.(message.value, message.error);
      answers.delete(message.call);
  }
});
