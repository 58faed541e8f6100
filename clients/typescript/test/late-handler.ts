// A handler that patience.test.ts runs in a thread.

import type { Job } from "@kelpiehq/client/worker";

/** Its last step ends after the first deadline. */
export default async function late(_: unknown, job: Job): Promise<unknown> {
  const first = job.deadline.getTime();
  await job.once("slow", () => job.sleep((first - Date.now()) / 2 + 200));
  await job.sleep(first - Date.now() + 700);
  return { isPutOff: job.deadline.getTime() > first, isAborted: job.signal.aborted };
}
