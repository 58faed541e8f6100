import { randomUUID } from "node:crypto";
import { Outbox } from "@kelpiehq/client";
import { ConflictException, Injectable } from "@nestjs/common";
import type { ClientBase } from "pg";
import { Database } from "../database.js";
import { fulfilOrder } from "../jobs.js";

@Injectable()
export class OrdersService {
  constructor(
    private readonly db: Database,
    private readonly outbox: Outbox,
  ) {}

  /** Stores the order and its job, or neither. It calls no node, so it also works while Kelpie is away. */
  async place(email: string, products: string[]): Promise<string> {
    const id = randomUUID();
    await this.db.transaction(async (tx) => {
      const cents = await this.total(tx, products);
      await tx.query("INSERT INTO orders (id, email, cents) VALUES ($1, $2, $3)", [id, email, cents]);
      const { sql, args } = this.outbox.insert(fulfilOrder.request({ id, email, products, cents }));
      await tx.query(sql, args);
      await this.takeFromStock(tx, products); // if it throws, the job is rolled back too
    });
    return id;
  }

  async state(id: string): Promise<string | undefined> {
    const [order] = await this.db.query<{ state: string }>("SELECT state FROM orders WHERE id = $1", id);
    return order?.state;
  }

  private async total(tx: ClientBase, products: string[]): Promise<number> {
    const sql = "SELECT cents FROM products JOIN unnest($1::text[]) AS name USING (name)";
    const { rows } = await tx.query<{ cents: number }>(sql, [products]);
    return rows.reduce((sum, { cents }) => sum + cents, 0);
  }

  /** All transactions lock the products in the same order, so they cannot deadlock. */
  private async takeFromStock(tx: ClientBase, products: string[]): Promise<void> {
    for (const name of products.toSorted()) {
      const { rowCount } = await tx.query("UPDATE products SET stock = stock - 1 WHERE name = $1 AND stock > 0", [
        name,
      ]);
      if (rowCount === 0) throw new ConflictException(`${name} is not in stock`);
    }
  }
}
