// Times flows. The arguments of the program are the concurrency, a number, and a shape. The shape
// "batch" is one flow with so many jobs and a callback that waits for them. The shape "chains" is so
// many flows of three jobs in a row. Producer and worker share the process.
import { setTimeout as sleep } from "node:timers/promises";

export const concurrency = Number(process.argv[2]);

/** The jobs of a chain, in the order in which they run. */
export const chainSteps = ["reserve", "charge", "ship"];

/** How many chains are being started at any time. */
const starters = 10;

let seen;
let chainsLeft;
let calledBack;

/** Counts a job of a chain. `seen` has the number of jobs that each chain has run. */
function runStep(step, n) {
  if (seen[n]++ !== step) seen[n] = 100; // out of order, so the run fails
  if (step === chainSteps.length - 1 && --chainsLeft === 0) calledBack(performance.now());
}

export const handlers = {
  mail: async ({ n }) => void seen[n]++,
  report: async () => calledBack(performance.now()),
  ...Object.fromEntries(chainSteps.map((name, step) => [name, async ({ n }) => runStep(step, n)])),
};

/** Calls `startChain` for each payload, as the concurrent requests of an application would. */
async function startChains(startChain, payloads) {
  const rest = payloads.values();
  const starter = async () => {
    for (const payload of rest) await startChain(payload);
  };
  await Promise.all(Array.from({ length: starters }, starter));
}

async function run(start, size, runsEach) {
  const payloads = Array.from({ length: size }, (_, n) => {
    const mail = { n, to: "ada@example.org", subject: "Your order has left", text: "" };
    return { ...mail, text: "x".repeat(200 - JSON.stringify(mail).length) };
  });
  seen = new Uint8Array(size);
  chainsLeft = size;
  const callback = new Promise((resolve) => {
    calledBack = resolve;
  });
  const began = performance.now();
  await start(payloads);
  const started = performance.now();
  const ended = await callback;
  if (!seen.every((runs) => runs === runsEach)) throw new Error("not each job ran exactly once and in its turn");
  return [started, ended].map((at) => (at - began) / 1000);
}

/** Prints the seconds until all flows have started, and until the last job runs. */
export async function timeFlow(startBatch, startChain) {
  const isChains = process.argv[4] === "chains";
  const start = isChains ? (payloads) => startChains(startChain, payloads) : startBatch;
  const runsEach = isChains ? chainSteps.length : 1;
  await run(start, 10, runsEach); // waits for the connections, and for Kelpie's sweeper
  await sleep(100);
  console.log(...(await run(start, Number(process.argv[3]), runsEach)));
}
