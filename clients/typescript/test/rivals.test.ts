// Which running jobs a worker stops when a new job arrives.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cell, newCells } from "../dist/worker/cell.js";
import type { LeasedJob } from "../dist/worker/protocol.js";
import { Rivals } from "../dist/worker/rivals.js";
import { leased } from "./site.js";

const job = (id: string, fields: object = {}): LeasedJob => leased(id, fields) as LeasedJob;

test("rivals are the attempts of one job, and the jobs of one ordered group", () => {
  const ordered = { group: "a", order: "strict" };
  const cases: [string, LeasedJob, LeasedJob, boolean][] = [
    ["two attempts of a job", job("a"), job("a", { attempt: 2 }), true],
    ["two jobs of an ordered group", job("x", ordered), job("y", ordered), true],
    ["two jobs of a group without an order", job("x", { group: "a" }), job("y", { group: "a" }), false],
    ["one id in two queues", job("a"), job("a", { queue: "other" }), false],
    ["an id that is also the name of a group", job("a"), job("x", ordered), false],
    ["two ids with the same hash", job("Aa"), job("BB"), false],
  ];
  for (const [name, running, arriving, areRivals] of cases) {
    const rivals = new Rivals<{ leased: LeasedJob }>();
    rivals.add({ leased: running });
    assert.deepEqual(rivals.of(arriving), areRivals ? [{ leased: running }] : [], name);
  }
});

test("a job that ends leaves the other jobs with its hash in place", () => {
  const rivals = new Rivals<{ leased: LeasedJob }>();
  const [ending, staying] = [{ leased: job("Aa") }, { leased: job("BB") }];
  rivals.add(ending);
  rivals.add(staying);
  rivals.delete(ending);
  assert.deepEqual([rivals.of(job("Aa")), rivals.of(job("BB"))], [[], [staying]]);
});

test("the serial number of a long job is not used again after a billion other jobs", () => {
  const long = new Cell(newCells(1), 0);
  for (let n = 0; n < 2 ** 10; n++) newCells(2 ** 20);
  assert.equal(new Cell(newCells(1), 0).serial, long.serial + 2 ** 30 + 1);
});
