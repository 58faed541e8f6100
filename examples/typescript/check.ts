// The check of a chaos run: each order has one payment, and its customer has the stored code.
import { Kelpie } from "@kelpiehq/client";
import { codeOf, list } from "./files.js";
import { issueTicket } from "./jobs.js";

function fail(message: string): void {
  console.error(message);
  process.exitCode = 1;
}

const kelpie = new Kelpie();
for (let order = 1; order <= 60; order++) {
  const payments = await list(`payments/${order}`);
  if (payments.length !== 1) fail(`order ${order} has ${payments.length} payments`);
  const code = await kelpie.job(issueTicket, `ticket-${order}`).result({ timeout: "10s" });
  if (code !== (await codeOf(order))) fail(`order ${order} has another code than its customer`);
}
