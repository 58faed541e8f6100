// What a lane learns from jobs that the other thread gives back, before that thread's message arrives.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Ahead } from "../dist/worker/ahead.js";
import { Cell, newCells, State } from "../dist/worker/cell.js";
import { Lane, type Ticket } from "../dist/worker/lane.js";
import type { LeasedJob } from "../dist/worker/protocol.js";
import { leased } from "./site.js";

/** Returns a lane with one slot that has asked for two jobs ahead, and the answer to that poll. */
function askAhead(): [Lane, Ticket[]] {
  const lane = new Lane(["q"], 1);
  while (lane.ahead.wanted(1) < 2) lane.ahead.ran(0);
  assert.equal(lane.nextPoll(true, false)?.ahead, 2);
  const cells = newCells(3);
  return [lane, ["a", "b", "c"].map((id, i) => ({ job: leased(id) as LeasedJob, cell: new Cell(cells, i) }))];
}

function giveBack(tickets: Ticket[]): void {
  for (const { cell } of tickets) assert.ok(cell.take(State.givenBack));
}

const drain = (lane: Lane): unknown[] => [1, 2, 3].map(() => lane.nextTicket()?.job.id);

test("a lane goes on asking ahead while its jobs start", () => {
  const [lane, tickets] = askAhead();
  lane.receive(tickets);
  assert.deepEqual(drain(lane), ["a", "b", "c"]);
  assert.equal(lane.nextPoll(true, false)?.ahead, 2);
});

test("a lane stops asking ahead if jobs were given back before it received them", () => {
  const [lane, tickets] = askAhead();
  giveBack(tickets.slice(1));
  lane.receive(tickets);
  assert.deepEqual(drain(lane), ["a", undefined, undefined]);
  assert.equal(lane.nextPoll(true, false)?.ahead, 0);
});

test("a lane stops asking ahead if jobs were given back while they waited", () => {
  const [lane, tickets] = askAhead();
  lane.receive(tickets);
  giveBack(tickets.slice(1));
  assert.deepEqual(drain(lane), ["a", undefined, undefined]);
  assert.equal(lane.nextPoll(true, false)?.ahead, 0);
});

test("a slow handler halves the limit once, even if it holds up two answers", () => {
  const ahead = new Ahead();
  const runQuickJobs = (): void => {
    for (let i = 0; i < 100; i++) ahead.ran(0); // they raise the limit by 5
  };
  ahead.missed(1);
  ahead.missed(1);
  runQuickJobs();
  assert.ok(ahead.wanted(1) > 100);
  ahead.missed(1);
  runQuickJobs();
  assert.ok(ahead.wanted(1) < 60);
});
