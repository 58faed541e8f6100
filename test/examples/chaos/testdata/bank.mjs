// The handlers of bank_test.go. A credit is a line in the file of its job.
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { mkdir, rmdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Discard, defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";

const path = (job) => join(process.env.KELPIE_CHAOS_DIR, job.id);

async function credit({ ms }, job) {
  await sleep(ms);
  appendFileSync(path(job), "credit\n");
}

async function look(input, job) {
  if (!existsSync(path(job))) await credit(input, job);
}

async function locked(input, job) {
  const lock = `${path(job)}.lock`;
  await mkdir(lock).catch(() => Promise.reject(new Discard("locked")));
  await look(input, job);
  await rmdir(lock);
}

await new Worker(new Kelpie())
  .handle(defineJob("credit"), credit)
  .handle(defineJob("look"), look)
  .handle(defineJob("locked"), locked)
  .handle(defineJob("set"), (_, job) => writeFileSync(path(job), "credit\n"))
  .handle(defineJob("step"), (input, job) => job.once("look", () => look(input, job)))
  .handle(defineJob("single", { maxAttempts: 1 }), credit)
  .run();
