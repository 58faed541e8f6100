// What a Node handler of the benchmark does with a job. See tally.py.
import { readFileSync, writeFileSync, writeSync } from "node:fs";

const seen = readFileSync("seen");
process.on("exit", () => writeFileSync("seen", seen));

export function count(n) {
  seen[n]++;
  if (n % 500 === 499) writeSync(1, `handled ${n + 1}\n`);
  // Only the check of memory exposes gc(), so that it measures what the worker keeps, and no garbage.
  if (n % 50_000 === 49_999) globalThis.gc?.();
}
