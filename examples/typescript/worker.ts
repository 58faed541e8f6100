// Two handlers that are safe to run twice: one with a key, and one with the fence.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { write } from "./files.js";
import { bookPayment, issueTicket } from "./jobs.js";

await new Worker(new Kelpie())
  // All runs of a job have the same id, so a second run writes the same file.
  .handle(bookPayment, async ({ order, cents }, job) => {
    await sleep(100); // ask the bank here, with job.id as the idempotency key
    await write(`payments/${order}`, job.id, String(cents));
  })
  // Each run makes another code, and only the last run's result counts. An earlier run can still be
  // going on, so each writes under its own fence, and codeOf reads the highest.
  .handle(issueTicket, async ({ order }, job) => {
    const code = randomUUID();
    await sleep(1000); // render the ticket here
    await write(`tickets/${order}`, String(job.fence), code);
    return code;
  })
  .run();
