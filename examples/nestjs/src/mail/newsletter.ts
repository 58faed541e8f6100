import type { Job } from "@kelpiehq/client/worker";
import { Injectable } from "@nestjs/common";
import { Database } from "../database.js";
import { sendNewsletter } from "../jobs.js";
import { Handles } from "../kelpie/handles.js";
import { Mailer } from "./mailer.js";

@Injectable()
export class Newsletter {
  constructor(
    private readonly db: Database,
    private readonly mailer: Mailer,
  ) {}

  /** A long job. After a deploy or a crash it goes on behind the last page that it has saved. */
  @Handles(sendNewsletter)
  async send({ subject }: { subject: string }, job: Job): Promise<void> {
    let last = await job.load("last", "");
    for (let page = await this.customersAfter(last); page.length > 0; page = await this.customersAfter(last)) {
      for (const { email } of page) {
        await this.mailer.send(`${job.id}/${email}`, email, subject);
        last = email;
      }
      await job.save("last", last);
    }
  }

  private customersAfter(email: string): Promise<{ email: string }[]> {
    return this.db.query("SELECT DISTINCT email FROM orders WHERE email > $1 ORDER BY email LIMIT 20", email);
  }
}
