// Times one flow: a batch, and a callback that waits for it. The arguments of the program are the
// concurrency and the size of the batch. Producer and worker share the process.
import { setTimeout as sleep } from "node:timers/promises";

export const concurrency = Number(process.argv[2]);

let seen;
let calledBack;

export const handlers = {
  mail: async ({ n }) => void seen[n]++,
  report: async () => calledBack(performance.now()),
};

async function run(start, size) {
  const payloads = Array.from({ length: size }, (_, n) => {
    const mail = { n, to: "ada@example.org", subject: "Your order has left", text: "" };
    return { ...mail, text: "x".repeat(200 - JSON.stringify(mail).length) };
  });
  seen = new Uint8Array(size);
  const callback = new Promise((resolve) => {
    calledBack = resolve;
  });
  const began = performance.now();
  await start(payloads);
  const started = performance.now();
  const ended = await callback;
  if (!seen.every((runs) => runs === 1)) throw new Error("not each job ran exactly once before the callback");
  return [started, ended].map((at) => (at - began) / 1000);
}

/** Prints the seconds until `start` has returned, and until the callback runs. */
export async function timeFlow(start) {
  await run(start, 10); // waits for the connections, and for Kelpie's sweeper
  await sleep(100);
  console.log(...(await run(start, Number(process.argv[3]))));
}
