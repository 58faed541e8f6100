// An order runs a program, and then enqueues a receipt in another queue.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";

const kelpie = new Kelpie();
const receipt = defineJob("node.receipt", { queue: "receipts" });

await new Worker(kelpie)
  .handle(defineJob("node.order"), async (id) => {
    await promisify(execFile)("sleep", ["1"]);
    await kelpie.enqueue(receipt, id);
  })
  .handle(receipt, (id) => console.log("receipt", id))
  .run();
