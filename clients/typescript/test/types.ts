// The type checker is the test: each marked line must fail it. Nothing here runs.

import { defineJob, type Kelpie, Step } from "@kelpiehq/client";
import type { Handler, Job, ManyJob, Worker } from "@kelpiehq/client/worker";
import { z } from "zod";

const resize = defineJob<{ file: string }, string>("resize");
const greet = defineJob("greet", { schema: z.object({ name: z.string(), times: z.number().default(1) }) });
const tick = defineJob("tick");

export async function producer(kelpie: Kelpie): Promise<string[]> {
  await kelpie.enqueue(tick);
  await kelpie.enqueue(greet, { name: "Ada" });
  await kelpie.enqueueMany([resize.request({ file: "a" }), tick.request(), { kind: "foreign", data: 1 }]);
  // @ts-expect-error a wrong type
  await kelpie.enqueue(resize, { file: 1 });
  // @ts-expect-error an unknown field
  await kelpie.enqueue(resize, { file: "a", width: 1 });
  // @ts-expect-error no data
  await kelpie.enqueue(resize);
  // @ts-expect-error data for a job without any
  await kelpie.enqueue(tick, 1);
  // @ts-expect-error the schema wants a string
  await kelpie.enqueue(greet, { name: 1 });
  // @ts-expect-error an unknown option
  await kelpie.enqueue(resize, { file: "a" }, { attempts: 1 });
  // @ts-expect-error a wrong type in a request
  resize.request({ file: 1 });
  Step.batch("a", resize, [{ file: "a" }], { after: "b", priority: 1 });
  // @ts-expect-error a wrong type in a batch
  Step.batch("a", resize, [{ file: 1 }]);
  // @ts-expect-error a step has no unique key
  Step.batch("a", resize, [], { unique: "a" });
  // @ts-expect-error a definition is no request
  await kelpie.setSchedule("nightly", "@daily", resize);
  // @ts-expect-error the schema is for another type
  defineJob<{ file: string }, string>("other", { schema: z.object({ file: z.number() }) });
  // @ts-expect-error the result is a string
  const _: number = await kelpie.job(resize, "1").result();

  const one = await kelpie.enqueue(resize, { file: "a" });
  const many = await kelpie.enqueueMany([resize.request({ file: "a" })]);
  return Promise.all([one, ...many].map((job) => job.result()));
}

export function consumer(worker: Worker): void {
  worker.handle(resize, async ({ file }, job) => file + job.data.file);
  worker.handle(greet, ({ name, times }) => name.repeat(times));
  // @ts-expect-error a wrong result
  worker.handle(resize, () => 1);
  // @ts-expect-error an unknown field
  worker.handle(resize, ({ width }) => width);
}

/** A helper that takes a ManyJob also accepts an ordinary job. */
export function typed(worker: Worker, helper: (job: ManyJob) => string): void {
  const handler: Handler<{ file: string }, string> = (_, job) => helper(job);
  worker.handle(resize, handler);
  worker.handleMany(resize, { size: 2 }, (jobs) => jobs.map(helper));
  // @ts-expect-error a job of a shared call cannot save
  worker.handleMany(resize, { size: 2 }, (jobs) => jobs.map((job: Job) => job.id));
}

export function resuming(worker: Worker): void {
  worker.handle(resize, async (_, job) => {
    let page = await job.load("page", 0);
    page++;
    // @ts-expect-error without a fallback there may be no value
    page = await job.load<number>("page");
    // @ts-expect-error the wait may time out
    (await job.waitFor("approved", "1h", z.object({ by: z.string() }))).by;
    return job.once("name", async () => `page ${page}`);
  });
}
