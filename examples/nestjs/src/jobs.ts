// The definitions of all jobs. The worker starts only if each has a handler.
import { defineJob } from "@kelpiehq/client";

export interface Order {
  id: string;
  email: string;
  products: string[];
  cents: number;
}

export interface Parcel {
  order: string;
  line: number;
  product: string;
}

// The waits between 25 attempts add up to 80 minutes, so a job outlasts an outage of the database.
const options = { queue: "shop", maxAttempts: 25, timeout: "1m" };

export const fulfilOrder = defineJob<Order, void>("order.fulfil", options);
export const chargeOrder = defineJob<Order, void>("order.charge", options);
export const packProduct = defineJob<Parcel, string>("order.pack", options);
export const confirmOrder = defineJob<Order, void>("order.confirm", options);
export const reportFailure = defineJob<Order, void>("order.report-failure", options);

export const sendNewsletter = defineJob<{ subject: string }, void>("mail.newsletter", options);
export const reportSales = defineJob<undefined, void>("mail.sales", options);
