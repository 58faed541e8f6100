import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { Kelpie, Outbox } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import type { Worker } from "@kelpiehq/client/worker";
import { Test, type TestingModule } from "@nestjs/testing";
import { AppModule } from "../src/app.module.js";
import { Database } from "../src/database.js";
import * as jobs from "../src/jobs.js";
import { WorkerFactory } from "../src/kelpie/worker-factory.js";
import { Settings } from "../src/settings.js";

interface Shop {
  app: TestingModule;
  db: Database;
  kelpie: TestKelpie;
  worker: Worker;
}

/** Returns the shop with a TestKelpie. Its tables are in a schema of their own, which ends with the test. */
export async function openShop(t: TestContext): Promise<Shop> {
  const settings = new Settings();
  const schema = `test_${randomBytes(8).toString("hex")}`;
  const url = new URL(settings.databaseUrl);
  url.searchParams.set("options", `-c search_path=${schema}`);
  const db = new Database({ ...settings, databaseUrl: url.href });
  await db.query(`CREATE SCHEMA ${schema}; ${await readFile("schema.sql", "utf8")}`);

  const kelpie = new TestKelpie({ flows: true, outbox: new Outbox("postgres"), query: (sql) => db.query(sql) });
  const app = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(Kelpie)
    .useValue(kelpie)
    .overrideProvider(Database)
    .useValue(db)
    .compile();
  t.after(async () => {
    await db.query(`DROP SCHEMA ${schema} CASCADE`);
    await Promise.all([app.close(), kelpie.close()]);
  });
  return { app, db, kelpie, worker: app.get(WorkerFactory).create(Object.values(jobs)) };
}
