import type { Job } from "@kelpiehq/client/worker";
import { Injectable } from "@nestjs/common";
import { Database } from "../database.js";
import { reportSales } from "../jobs.js";
import { Handles } from "../kelpie/handles.js";
import { Mailer } from "./mailer.js";

@Injectable()
export class SalesReport {
  constructor(
    private readonly db: Database,
    private readonly mailer: Mailer,
  ) {}

  /** job.dueAt is the tick of the schedule, so a late run reports the same 24 hours. */
  @Handles(reportSales)
  async send(_: undefined, job: Job): Promise<void> {
    const sql = "SELECT count(*) FROM orders WHERE tstzrange($1::timestamptz - interval '24 hours', $1) @> placed_at";
    const [orders] = await this.db.query<{ count: string }>(sql, job.dueAt);
    await this.mailer.send(job.id, "owner@example.org", `Orders in 24 hours: ${orders?.count}`);
  }
}
