// The load of a chaos run: 60 orders, 20 that are rolled back, and a newsletter.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Kelpie } from "@kelpiehq/client";
import { NestFactory } from "@nestjs/core";
import { AppModule } from "../src/app.module.js";
import { Database } from "../src/database.js";
import { sendNewsletter } from "../src/jobs.js";
import { OrdersService } from "../src/orders/orders.service.js";

const app = await NestFactory.createApplicationContext(AppModule, { logger: ["error"] });
const used = await app.get(Database).query("SELECT FROM orders LIMIT 1");
assert.equal(used.length, 0, "DATABASE_URL: a chaos run needs a database without orders");

const orders = app.get(OrdersService);
for (let n = 1; n <= 60; n++) {
  await orders.place(`customer${n}@example.org`, ["lead", "bowl"]);
  if (n % 3 === 0) await assert.rejects(orders.place(`late${n}@example.org`, ["kennel"]), /not in stock/);
  await sleep(400); // so that the faults find running jobs
}
await app.get(Kelpie).enqueue(sendNewsletter, { subject: "News" });
await app.close();
