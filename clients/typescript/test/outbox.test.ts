// The conformance suite relays these rows, and compares the client's checks with a node's checks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, Outbox } from "@kelpiehq/client";
import { z } from "zod";

const send = defineJob("mail.send", { schema: z.object({ to: z.string() }), queue: "mail", maxAttempts: 5 });
const tick = defineJob("tick");
const outbox = new Outbox("sqlite");

test("the statement of an outbox fits its database", () => {
  const marks = "(?, ?, ?, ?, ?), (?, ?, ?, ?, ?)";
  for (const [box, table, values] of [
    [outbox, '"kelpie_outbox"', marks],
    [new Outbox("mysql", { table: "shop.order" }), "`shop`.`order`", marks],
    [
      new Outbox("postgres", { table: "Jobs" }),
      '"Jobs"',
      "(CAST($1 AS uuid), $2, $3, $4, $5), (CAST($6 AS uuid), $7, $8, $9, $10)",
    ],
    [new Outbox("postgres", { placeholder: "?" }), '"kelpie_outbox"', marks.replaceAll("(?", "(CAST(? AS uuid)")],
  ] as const) {
    const { sql, strings, args } = box.insert([tick.request(), tick.request()]);
    assert.equal(String.raw(strings, ...args.map((_, i) => (sql.includes("$") ? `$${i + 1}` : "?"))), sql);
    assert.deepEqual([...strings], strings.raw);
    assert.equal(sql, `INSERT INTO ${table} (uuid, kind, queue, payload, options) VALUES ${values}`);
  }
});

test("a row has payload and options", () => {
  const { args, ids } = outbox.insert([send.request({ to: "é\0\ud800" }, { id: "a-1" }), tick.request()]);
  assert.deepEqual(args.slice(1, 5), [
    "mail.send",
    "mail",
    '{"to":"é\\u0000\\ud800"}',
    '{"max_attempts":5,"id":"a-1"}',
  ]);
  assert.deepEqual(args.slice(6), ["tick", "default", null, null]);
  assert.deepEqual(ids, ["a-1", args[5]]);
  assert.notEqual(args[0], args[5]);
  assert.equal(outbox.insert({ kind: "foreign", data: 2n ** 63n }).args[3], "9223372036854775808");
});

test("a row has the trace of the call, or else that of the outbox", () => {
  const traced = new Outbox("sqlite", { traceparent: () => "outer" });
  assert.equal(traced.insert(tick.request()).args[4], '{"traceparent":"outer"}');
  assert.equal(traced.insert(tick.request(), { traceparent: "inner" }).args[4], '{"traceparent":"inner"}');
});

test("an outbox refuses mistakes", () => {
  for (const table of ["", "1a", "a.b.c", "a.", 'a"b', "a b", "é", "a\n", "a".repeat(64)]) {
    assert.throws(() => new Outbox("postgres", { table }), /must be name or schema\.name/);
  }
  assert.throws(() => outbox.insert([]), /0 jobs: one statement takes 1 to 1000/);
  assert.throws(() => outbox.insert(Array(1001).fill(tick.request())), /1001 jobs/);
  assert.throws(() => outbox.insert(tick.request(undefined, { priority: 10 })), /priority 10: must be 0 to 9/);
  assert.throws(() => outbox.insert(tick.request(undefined, { waitReplicas: 1 })), /outbox_replicas/);
  const slow = defineJob("slow", { schema: z.string().refine(async () => true) });
  assert.throws(() => outbox.insert(slow.request("a")), /asynchronous/);
  // @ts-expect-error an unknown dialect
  assert.throws(() => new Outbox("oracle"), /dialect oracle/);
  // @ts-expect-error an unknown placeholder
  assert.throws(() => new Outbox("mysql", { placeholder: "%s" }), /placeholder %s/);
  // @ts-expect-error a wrong type
  assert.throws(() => outbox.insert(send.request({ to: 1 })), /does not fit its schema: to:/);
  // @ts-expect-error a definition is no request
  assert.throws(() => outbox.insert(tick), /call its request/);
});
