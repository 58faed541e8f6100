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

function answerOf(count: number): Ticket[] {
  const cells = newCells(count);
  return Array.from({ length: count }, (_, i) => ({ job: leased(`${i}`) as LeasedJob, cell: new Cell(cells, i) }));
}

/** Returns a lane with very short jobs, whose last poll has got so many. They have all ended. */
function afterAnswer(concurrency: number, count: number): Lane {
  const lane = new Lane(["q"], concurrency);
  for (let i = 0; i < 100; i++) lane.ahead.ran(0);
  lane.nextPoll(true, false);
  lane.receive(answerOf(count), 1);
  assert.equal(lane.nextPoll(true, false)?.max, 0);
  assert.equal(lane.nextPoll(true, false), undefined, "with a second poll it would hold over 200 jobs ahead");
  lane.waiting = [];
  return lane;
}

test("a lane with very short jobs has two polls open, and no third", () => {
  const lane = afterAnswer(10, 100);
  assert.deepEqual(lane.nextPoll(true, false), { queues: ["q"], max: 0, ahead: 100, suspects: true });
  assert.equal(lane.nextPoll(true, false), undefined);
});

test("after an empty answer a lane waits for its other poll, and then asks for its slots", () => {
  const lane = afterAnswer(10, 100);
  lane.nextPoll(true, false);
  lane.receive([], 1);
  assert.equal(lane.nextPoll(true, false), undefined);
  lane.receive([], 1);
  assert.equal(lane.nextPoll(true, false)?.max, 10);
});

test("a lane has one poll open if it has one slot, a small backlog or a suspect", () => {
  assert.equal(afterAnswer(1, 100).nextPoll(true, false), undefined);
  assert.equal(afterAnswer(10, 99).nextPoll(true, false), undefined);
  assert.equal(afterAnswer(10, 100).nextPoll(true, true), undefined);
});

test("a lane whose slots fill a poll asks ahead now and then, if its queue gives nothing ahead", () => {
  const lane = new Lane(["q"], 100);
  for (let i = 0; i < 100; i++) lane.ahead.ran(0);
  let tries = 0;
  for (let i = 0; i < 32; i++) {
    assert.equal(lane.nextPoll(true, false)?.max, 100);
    lane.receive(answerOf(100), 1);
    if (lane.nextPoll(true, false)?.ahead === 100) {
      tries++;
      lane.receive([], 1);
    }
    lane.waiting = [];
  }
  assert.equal(tries, 2);
});
