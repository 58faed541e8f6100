// What a Node program of the benchmark does, by its arguments:
//   work N MS   runs jobs at concurrency N, whose handler waits for MS
//   enqueue N   enqueues the payloads one by one, from N callers
//   fill        enqueues them 1,000 at a time
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

export async function run({ work, enqueue, enqueueMany }) {
  const [mode, n, ms] = [process.argv[2], Number(process.argv[3]), Number(process.argv[4])];
  const payloads = () =>
    readFileSync("payloads", "utf8")
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  if (mode === "fill") {
    for (const left = payloads(); left.length > 0;) await enqueueMany(left.splice(0, 1000));
    return;
  }
  const { count } = await import("./tally.mjs");
  if (mode === "work") {
    return work(n, async (data) => {
      if (ms) await setTimeout(ms);
      count(data.n);
    });
  }
  const left = payloads().values();
  const caller = async () => {
    for (const data of left) {
      await enqueue(data);
      count(data.n);
    }
  };
  await Promise.all(Array.from({ length: n }, caller));
}
