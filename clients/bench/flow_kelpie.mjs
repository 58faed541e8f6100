// A flow with Kelpie's TypeScript client. See time_flow.mjs.
import { defineJob, Kelpie, Step } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { chainSteps, concurrency, handlers, timeFlow } from "./time_flow.mjs";

const mail = defineJob("mail", { queue: "bench" });
const report = defineJob("report", { queue: "bench" });
const chain = chainSteps.map((name) => defineJob(name, { queue: "bench" }));
const kelpie = new Kelpie();
const worker = new Worker(kelpie, { concurrency }).handle(mail, handlers.mail).handle(report, handlers.report);
for (const [i, job] of chain.entries()) worker.handle(job, handlers[chainSteps[i]]);

function startBatch(payloads) {
  return kelpie.startFlow([
    Step.batch("mail", mail, payloads),
    Step.job("report", report.request(), { after: "mail" }),
  ]);
}

function startChain(data) {
  const after = (i) => (i === 0 ? {} : { after: chainSteps[i - 1] });
  return kelpie.startFlow(chain.map((job, i) => Step.job(chainSteps[i], job.request(data), after(i))));
}

void worker.run();
await timeFlow(startBatch, startChain);
await worker.close();
