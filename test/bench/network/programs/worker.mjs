// A TypeScript worker that measures as ../load/meter.go does. All times are in milliseconds.
// node worker.mjs OUT CONCURRENCY HANDLER BACKLOG WARM_UP WINDOW
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";

const out = process.argv[2];
const [concurrency, handler, backlog, warmUp, window] = process.argv.slice(3).map(Number);
const waiting = new Map();
const whenEnded = (jobs) => new Promise((resolve) => waiting.set(Math.floor(jobs), resolve));
const [first, warm, nearlyEmpty] = [1, backlog / 3, backlog * 0.9].map(whenEnded);
let ended = 0;
let busy = 0;

new Worker(new Kelpie(), { concurrency })
  .handle(defineJob("mail", { queue: "q0" }), async () => {
    if (handler > 0) {
      const began = performance.now();
      await sleep(handler);
      busy += performance.now() - began;
    }
    ended++;
    waiting.get(ended)?.();
  })
  .run();

await first;
await Promise.race([sleep(warmUp), warm]);
const before = { ended, busy, time: performance.now() };
await Promise.race([sleep(window), nearlyEmpty]);
const took = performance.now() - before.time;
const figures = {
  rate: (1000 * (ended - before.ended)) / took,
  busy: (100 * (busy - before.busy)) / took / concurrency,
};
writeFileSync(out, JSON.stringify(figures));
process.exit(0);
