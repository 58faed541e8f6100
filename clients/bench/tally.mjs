// What a Node handler of the benchmark does with a job. See tally.py.
import { readFileSync, writeFileSync, writeSync } from "node:fs";

const seen = readFileSync("seen");
process.on("exit", () => writeFileSync("seen", seen));

export function count(n) {
  seen[n]++;
  if (n % 500 === 499) writeSync(1, `handled ${n + 1}\n`);
}
