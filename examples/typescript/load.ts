// The load of a chaos run. It takes some time, so that the faults find running jobs.
import { setTimeout as sleep } from "node:timers/promises";
import { Kelpie } from "@kelpiehq/client";
import { bookPayment, issueTicket } from "./jobs.js";

const kelpie = new Kelpie();
for (let order = 1; order <= 60; order++) {
  await kelpie.enqueue(bookPayment, { order, cents: 1500 }, { id: `payment-${order}` });
  await kelpie.enqueue(issueTicket, { order }, { id: `ticket-${order}` });
  await sleep(400);
}
