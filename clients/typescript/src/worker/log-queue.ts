// Writes log lines to stderr, for a worker without a logger of its own and for the background thread. If the
// program that reads stderr hangs, an ordinary write would block, and the worker would hang too.
//
// While stderr is read, `print` returns only after its line was written, so a crash loses no line. Once a line has
// waited for 100 ms, further lines go to a buffer of 1 MiB. If the buffer is full they are dropped, and a later
// line, the *notice*, says how many.

import { writeNow } from "./stderr.js";

const patience = 100;
const exitWait = 2000;
const retryEvery = 20;
const bufferSize = 1 << 20;

interface Entry {
  /** The part that is not written yet. */
  bytes: Uint8Array;
  /** How many lines are lost if the write fails: 1, or all that a notice counts. */
  lines: number;
}

const waiting: Entry[] = [];
let size = 0; // the number of bytes in `waiting`
let dropped = 0; // lines that no notice counts yet
let retries: NodeJS.Timeout | undefined; // runs while the log is blocked

/** @internal Writes a line to stderr. It waits at most 100 ms, and never throws. */
export function print(message: string): void {
  if (retries) retry();
  if (size >= bufferSize) {
    dropped++;
    return;
  }
  addNotice();
  add(message, 1);
  if (retries || writeWithin(patience)) return;
  retries = setInterval(retry, retryEvery).unref();
  process.on("exit", flush);
}

function add(message: string, lines: number): void {
  const bytes = Buffer.from(`kelpie: ${message}\n`);
  waiting.push({ bytes, lines });
  size += bytes.length;
}

function addNotice(): void {
  if (dropped > 0) add(`${dropped} lines of the log were dropped, because it could not be written`, dropped);
  dropped = 0;
}

/** Writes until stderr is full, and reports whether no line waits any more. */
function writeWaiting(): boolean {
  for (let entry = waiting[0]; entry; entry = waiting[0]) {
    let count = entry.bytes.length;
    let hasFailed = false;
    try {
      count = writeNow(entry.bytes);
    } catch {
      hasFailed = true;
      dropped += entry.lines;
    }
    if (count === 0) return false;
    size -= count;
    entry.bytes = entry.bytes.subarray(count);
    if (entry.bytes.length === 0) waiting.shift();
    if (waiting.length === 0 && !hasFailed) addNotice(); // after a failure the notice waits for the next line
  }
  return true;
}

/** Blocks the thread until no line waits, or for this many milliseconds. It reports whether all is written. */
function writeWithin(limit: number): boolean {
  const deadline = performance.now() + limit;
  while (!writeWaiting()) {
    if (performance.now() >= deadline) return false;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1); // sleeps for 1 ms
  }
  return true;
}

function retry(): void {
  if (!writeWaiting()) return;
  clearInterval(retries);
  retries = undefined;
  process.off("exit", flush);
}

function flush(): void {
  writeWithin(exitWait);
}
