// A flow with Kelpie's TypeScript client. See time_flow.mjs.
import { defineJob, Kelpie, Step } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { concurrency, handlers, timeFlow } from "./time_flow.mjs";

const mail = defineJob("mail", { queue: "bench" });
const report = defineJob("report", { queue: "bench" });
const kelpie = new Kelpie();
const worker = new Worker(kelpie, { concurrency }).handle(mail, handlers.mail).handle(report, handlers.report);

void worker.run();
await timeFlow((payloads) =>
  kelpie.startFlow([Step.batch("mail", mail, payloads), Step.job("report", report.request(), { after: "mail" })]),
);
await worker.close();
