import assert from "node:assert/strict";
import { test } from "node:test";
import { fulfilOrder, reportSales, sendNewsletter } from "../src/jobs.js";
import { Mailer } from "../src/mail/mailer.js";
import { Bank } from "../src/orders/bank.js";
import { OrdersService } from "../src/orders/orders.service.js";
import { openShop } from "./shop.js";

test("an order is charged once, also if each job runs twice", async (t) => {
  const { app, db, kelpie, worker } = await openShop(t);
  const id = await app.get(OrdersService).place("ada@example.org", ["lead", "bowl"]);
  await kelpie.drain(worker, { twice: true });

  assert.equal(await app.get(OrdersService).state(id), "confirmed");
  assert.deepEqual(await db.query("SELECT cents FROM payments"), [{ cents: 2400 }]);
  assert.deepEqual(await db.query("SELECT subject FROM mails"), [{ subject: "On its way: lead, bowl" }]);
});

test("an order that is rolled back gets no job", async (t) => {
  const { app, kelpie, worker } = await openShop(t);
  await assert.rejects(app.get(OrdersService).place("ada@example.org", ["kennel"]), /kennel is not in stock/);
  await kelpie.drain(worker);

  assert.deepEqual(kelpie.jobs(fulfilOrder), []);
});

test("after a declined payment nothing is packed, and the customer is told", async (t) => {
  const { app, db, kelpie, worker } = await openShop(t);
  t.mock.method(app.get(Bank), "charge", async () => false);
  const id = await app.get(OrdersService).place("ada@example.org", ["lead"]);
  await kelpie.drain(worker);

  assert.equal(await app.get(OrdersService).state(id), "failed");
  assert.deepEqual(await db.query("SELECT product FROM parcels"), []);
  assert.deepEqual(await db.query("SELECT subject FROM mails"), [{ subject: "We could not complete your order" }]);
});

test("an interrupted newsletter goes on where it was", async (t) => {
  const { app, db, kelpie, worker } = await openShop(t);
  await db.query("INSERT INTO orders SELECT gen_random_uuid(), n || '@example.org', 900 FROM generate_series(1, 50) n");
  const send = t.mock.method(app.get(Mailer), "send");
  await kelpie.enqueue(sendNewsletter, { subject: "News" });
  await kelpie.drain(worker, { interruptions: 2 });

  assert.equal(send.mock.callCount(), 50);
  assert.deepEqual(await db.query("SELECT count(DISTINCT recipient) FROM mails"), [{ count: "50" }]);
});

test("the sales report counts the orders of 24 hours", async (t) => {
  const { db, kelpie, worker } = await openShop(t);
  const sql =
    "INSERT INTO orders VALUES (gen_random_uuid(), 'ada@example.org', 900, 'confirmed', now() - $1::interval)";
  for (const age of ["1 hour", "23 hours", "25 hours"]) await db.query(sql, age);
  await kelpie.enqueue(reportSales);
  await kelpie.drain(worker);

  assert.deepEqual(await db.query("SELECT subject FROM mails"), [{ subject: "Orders in 24 hours: 2" }]);
});
