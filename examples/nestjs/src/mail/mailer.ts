import { Injectable } from "@nestjs/common";
import { Database } from "../database.js";

/** Takes the place of your mail service. */
@Injectable()
export class Mailer {
  constructor(private readonly db: Database) {}

  /** Sends one mail for each key. */
  async send(key: string, recipient: string, subject: string): Promise<void> {
    await this.db.query("INSERT INTO mails VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", key, recipient, subject);
  }
}
