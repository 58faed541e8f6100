// Kelpie's TypeScript worker and producer. See modes.mjs.
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { run } from "./modes.mjs";

const kelpie = new Kelpie();
const mail = defineJob("mail", { queue: "bench" });

await run({
  work: (concurrency, handler) => new Worker(kelpie, { concurrency }).handle(mail, handler).run(),
  enqueue: (data) => kelpie.enqueue(mail, data),
  enqueueMany: (payloads) => kelpie.enqueueMany(payloads.map((data) => mail.request(data))),
});
