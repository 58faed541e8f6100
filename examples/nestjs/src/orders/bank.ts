import { setTimeout as sleep } from "node:timers/promises";
import { Injectable } from "@nestjs/common";
import { Database } from "../database.js";

/** Takes the place of your payment provider. */
@Injectable()
export class Bank {
  constructor(private readonly db: Database) {}

  /** Charges once for each key. It returns false if it declines the payment, as it does above 500.00. */
  async charge(key: string, order: string, cents: number): Promise<boolean> {
    if (cents > 50_000) return false;
    await this.db.query("INSERT INTO payments VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", key, order, cents);
    await sleep(300); // the answer of a bank takes time
    return true;
  }
}
