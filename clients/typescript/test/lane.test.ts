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
  lane.receive(tickets, 1);
  assert.deepEqual(drain(lane), ["a", "b", "c"]);
  assert.equal(lane.nextPoll(true, false)?.ahead, 2);
});

test("a lane stops asking ahead if jobs were given back before it received them", () => {
  const [lane, tickets] = askAhead();
  giveBack(tickets.slice(1));
  lane.receive(tickets, 1);
  assert.deepEqual(drain(lane), ["a", undefined, undefined]);
  assert.equal(lane.nextPoll(true, false)?.ahead, 0);
});

test("a lane stops asking ahead if jobs were given back while they waited", () => {
  const [lane, tickets] = askAhead();
  lane.receive(tickets, 1);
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

for (const [name, pollMs, jobMs, want] of [
  ["with a near node it holds 20 ms of work", 1, 9, 22],
  ["with a near node it holds no job of 50 ms", 1, 50, 0],
  ["with slow polls it holds the work of four", 8, 9, 35],
  ["with slow polls it holds jobs of 50 ms too", 8, 50, 6],
  ["it holds at most 50 ms of work", 500, 9, 55],
  ["it never holds long jobs", 500, 80, 0],
] as const) {
  test(`a lane of ten slots: ${name}`, () => {
    const ahead = new Ahead();
    for (let i = 0; i < 100; i++) {
      ahead.ran(jobMs);
      ahead.polled(pollMs);
    }
    assert.equal(ahead.wanted(10), want);
  });
}

test("polls that have waited for jobs do not make a near node seem far", () => {
  const ahead = new Ahead();
  for (let i = 0; i < 100; i++) ahead.ran(50);
  for (const ms of [1, 2000, 2000, 2000]) ahead.polled(ms);
  assert.equal(ahead.wanted(10), 0);
});
