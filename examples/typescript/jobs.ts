import { defineJob } from "@kelpiehq/client";

export const bookPayment = defineJob<{ order: number; cents: number }, void>("payment.book", { queue: "tickets" });

/** Its result is the code for the customer. */
export const issueTicket = defineJob<{ order: number }, string>("ticket.issue", { queue: "tickets", retention: "1h" });
