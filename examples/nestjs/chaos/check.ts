// The check of a chaos run: each order has had its effects once, and no other order has had any.
import { Database } from "../src/database.js";
import { Settings } from "../src/settings.js";

const db = new Database(new Settings());
const findings = await db.query<{ text: string }>(`
  SELECT format('order %s is %s, with %s payments, %s parcels and %s mails', id, state, payments, parcels, mails) AS text
  FROM orders,
    LATERAL (SELECT count(*) AS payments FROM payments WHERE order_id = id) AS a,
    LATERAL (SELECT count(*) AS parcels FROM parcels WHERE order_id = id) AS b,
    LATERAL (SELECT count(*) AS mails FROM mails WHERE recipient = email) AS c
  WHERE (state, payments, parcels, mails) <> ('confirmed', 1, 2, 2)
  UNION ALL
  SELECT format('order %s was rolled back, but has a payment', order_id)
  FROM payments WHERE order_id NOT IN (SELECT id FROM orders)`);
await db.onApplicationShutdown();

for (const { text } of findings) console.error(text);
process.exitCode = findings.length > 0 ? 1 : 0;
