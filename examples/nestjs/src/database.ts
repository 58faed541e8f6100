import { Injectable, Logger, type OnApplicationShutdown, type OnModuleInit } from "@nestjs/common";
import pg from "pg";
import { Settings } from "./settings.js";
import { SetupError } from "./setup.js";

@Injectable()
export class Database implements OnModuleInit, OnApplicationShutdown {
  private readonly pool: pg.Pool;

  constructor(settings: Settings) {
    this.pool = new pg.Pool({
      connectionString: settings.databaseUrl,
      connectionTimeoutMillis: 10_000,
      query_timeout: 30_000,
    });
    // Without these listeners, a restart of PostgreSQL ends the process.
    this.pool.on("error", (error) => Logger.warn(`lost an idle connection: ${error.message}`, Database.name));
    this.pool.on("connect", (client) => client.on("error", () => {})); // its queries fail with that error
  }

  /** A worker without its database would only spend the attempts of jobs, so it does not start. */
  async onModuleInit(): Promise<void> {
    await this.query("SELECT FROM orders, kelpie_outbox LIMIT 0").catch(({ code = "", message }: pg.DatabaseError) => {
      const text = `DATABASE_URL: ${message || code}${code === "42P01" ? "; run schema.sql" : ""}`;
      // These codes are for a wrong login, a missing database, and a missing table or right.
      throw /^(28|3D|42)/.test(code) ? new SetupError(text) : new Error(text);
    });
  }

  async query<Row extends object>(sql: string, ...args: unknown[]): Promise<Row[]> {
    return (await this.pool.query<Row>(sql, args)).rows;
  }

  /** Commits if `work` returns, and rolls back if it throws. */
  async transaction<T>(work: (tx: pg.ClientBase) => Promise<T>): Promise<T> {
    const tx = await this.pool.connect();
    let isBroken = false;
    try {
      await tx.query("BEGIN");
      const result = await work(tx);
      await tx.query("COMMIT");
      return result;
    } catch (error) {
      await tx.query("ROLLBACK").catch(() => {
        isBroken = true;
      });
      throw error;
    } finally {
      tx.release(isBroken);
    }
  }

  /** This hook runs after the web server has answered its last request. */
  async onApplicationShutdown(): Promise<void> {
    await this.pool.end();
  }
}
