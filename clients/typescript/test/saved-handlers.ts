// A handler that saved.test.ts runs in a thread.

import type { Job } from "@kelpiehq/client/worker";

export default async function resume({ catches }: { catches: boolean }, job: Job): Promise<unknown> {
  try {
    const fence = await job.once("fence", () => job.fence);
    const approval = await job.waitFor("approved", "1h");
    const count = await job.load("count", 0);
    if (count < 2) await job.save("count", count + 1);
    return { fence, approval, count };
  } catch (error) {
    if (catches) return "caught";
    throw error;
  }
}
