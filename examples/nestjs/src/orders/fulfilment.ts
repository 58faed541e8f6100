import { Discard, FlowExists, Kelpie, Step } from "@kelpiehq/client";
import type { Job } from "@kelpiehq/client/worker";
import { Injectable } from "@nestjs/common";
import { Database } from "../database.js";
import {
  chargeOrder,
  confirmOrder,
  fulfilOrder,
  type Order,
  type Parcel,
  packProduct,
  reportFailure,
} from "../jobs.js";
import { Handles } from "../kelpie/handles.js";
import { Mailer } from "../mail/mailer.js";
import { Bank } from "./bank.js";

/** The flow of an order. A job can run twice, so each side effect has a key that comes from the order. */
@Injectable()
export class Fulfilment {
  constructor(
    private readonly kelpie: Kelpie,
    private readonly db: Database,
    private readonly bank: Bank,
    private readonly mailer: Mailer,
  ) {}

  @Handles(fulfilOrder)
  async start(order: Order): Promise<void> {
    const parcels = order.products.map((product, line) => ({ order: order.id, line, product }));
    const steps = [
      Step.job("charge", chargeOrder.request(order)),
      Step.batch("pack", packProduct, parcels, { after: "charge" }),
      Step.job("confirm", confirmOrder.request(order), { inputs: "pack" }),
      Step.job("report", reportFailure.request(order), { after: "confirm", when: "failed" }),
    ];
    await this.kelpie.startFlow(steps, { id: `order-${order.id}` }).catch((error) => {
      if (!(error instanceof FlowExists)) throw error; // else an earlier run has started it
    });
  }

  @Handles(chargeOrder)
  async charge(order: Order): Promise<void> {
    const isPaid = await this.bank.charge(`charge/${order.id}`, order.id, order.cents);
    if (!isPaid) throw new Discard("the bank declined the payment");
  }

  @Handles(packProduct)
  async pack({ order, line, product }: Parcel): Promise<string> {
    const key = `${order}/${line}`;
    await this.db.query("INSERT INTO parcels VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", key, order, product);
    return product;
  }

  @Handles(confirmOrder)
  async confirm(order: Order, job: Job): Promise<void> {
    const packed: string[] = [];
    for await (const product of job.results<string>("pack")) packed.push(product);
    await this.mailer.send(`confirm/${order.id}`, order.email, `On its way: ${packed.join(", ")}`);
    await this.db.query("UPDATE orders SET state = 'confirmed' WHERE id = $1", order.id);
  }

  /** Runs if any step before it has failed. */
  @Handles(reportFailure)
  async report(order: Order): Promise<void> {
    await this.mailer.send(`report/${order.id}`, order.email, "We could not complete your order");
    await this.db.query("UPDATE orders SET state = 'failed' WHERE id = $1 AND state = 'placed'", order.id);
  }
}
