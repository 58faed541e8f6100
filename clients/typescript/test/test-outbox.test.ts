// A TestKelpie with the rows of an outbox in SQLite.

import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { type TestContext, test } from "node:test";
import { defineJob, Outbox } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";

const mail = defineJob<unknown>("mail", { queue: "mail", keepResult: true });
const outbox = new Outbox("sqlite", { table: "jobs" });

function open(t: TestContext, wrap = (rows: unknown): unknown => rows) {
  const db = new DatabaseSync(":memory:");
  t.after(() => db.close());
  db.exec(`CREATE TABLE jobs (seq INTEGER PRIMARY KEY, uuid TEXT DEFAULT (hex(randomblob(16))), kind TEXT,
    queue TEXT DEFAULT 'default', payload TEXT, options TEXT, error TEXT)`);
  const insert = (...args: Parameters<Outbox["insert"]>): string => {
    const statement = outbox.insert(...args);
    db.prepare(statement.sql).run(...statement.args);
    return statement.ids[0] as string;
  };
  return { db, insert, kelpie: new TestKelpie({ outbox, query: (sql) => wrap(db.prepare(sql).all()) }) };
}

test("drain runs the rows of an open transaction and those of handlers, but none that was rolled back", async (t) => {
  const { db, insert, kelpie } = open(t);
  db.exec("BEGIN");
  insert(mail.request("rolled back"));
  db.exec("ROLLBACK; BEGIN");
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  const id = insert(mail.request(2n ** 63n, { delay: "1h", meta: { a: "b" } }), { traceparent });
  const seen: unknown[] = [];
  const worker = new Worker(kelpie).handle(mail, (data, job) => {
    if (seen.push([data, job.meta, job.traceparent]) === 1) insert(mail.request("second"));
    return "sent";
  });
  await kelpie.drain(worker);
  await kelpie.drain(worker);
  assert.deepEqual(seen, [
    [2n ** 63n, { a: "b" }, traceparent],
    ["second", {}, traceparent],
  ]);
  assert.equal(await kelpie.job(mail, id).result(), "sent");
  assert.deepEqual(db.prepare("SELECT * FROM jobs").all(), []);
});

for (const [driver, wrap] of Object.entries({
  pg: async (rows: unknown) => ({ rows }),
  mysql2: async (rows: unknown) => [rows, []],
})) {
  test(`flush records rows in the form of ${driver}, and drops one whose id is taken`, async (t) => {
    const { insert, kelpie } = open(t, wrap);
    insert([mail.request(1, { id: "a" }), mail.request(2, { id: "a" })]);
    await kelpie.flush();
    await kelpie.flush();
    assert.deepEqual(
      kelpie.jobs().map(({ id, queue, data, state }) => [id, queue, data, state]),
      [["a", "mail", 1, "waiting"]],
    );
  });
}

test("a bad row is named and stays, and a payload that is not JSON makes a dead job", async (t) => {
  const { db, kelpie } = open(t);
  db.exec("INSERT INTO jobs (kind, payload, options) VALUES ('mail', 'plain', '{')");
  await assert.rejects(kelpie.flush(), /row 1 of "jobs" makes no job: options: must be NULL or a JSON object/);
  db.exec(`UPDATE jobs SET options = '{"priority":10}'`);
  await assert.rejects(kelpie.flush(), /priority 10: must be 0 to 9/);
  db.exec(`UPDATE jobs SET options = '{"timeout":"0.5s","backoff_base":"30s","backoff_max":"1h"}'`);
  await kelpie.drain(new Worker(kelpie, { onError: () => {} }).handle(mail, () => {}));
  assert.match(String(kelpie.jobs()[0]?.errors), /the payload is not JSON/);
});

test("wrong options are named", async (t) => {
  assert.throws(() => new TestKelpie({ outbox }), /outbox and query: give both/);
  assert.throws(() => new TestKelpie({ outbox: "jobs" as never, query: () => [] }), /outbox: must be an Outbox/);
  assert.throws(() => new TestKelpie({ flow: true } as never), /unknown option flow/);
  await assert.rejects(new TestKelpie().flush(), /flush needs/);
  await assert.rejects(open(t, () => ({ changes: 0 })).kelpie.flush(), /query: must return the rows/);
});
