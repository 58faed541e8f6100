#!/usr/bin/env node
// A Kelpie worker for Node.js 26 or newer. It runs one job at a time, and finishes it after SIGTERM. See docs/reference/workers.md.
//   KELPIE_API=https://a:9746,https://b:9746 KELPIE_TOKEN=klp_... node worker.js
const { inspect } = require("node:util");
const { hostname } = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");

const nodes = (process.env.KELPIE_API ?? "http://127.0.0.1:9746").split(",");
const token = process.env.KELPIE_TOKEN;
const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
const worker = `${hostname().slice(0, 80)}:${process.pid}:${Math.floor(Math.random() * 1e8)}`;
const poll = { queues: ["texts"], kinds: ["words.count"], max: 1, wait: "5s", lease: "30s", worker };

// Your code. It returns the result, or throws to fail the attempt. Heartbeats need the event loop: do not block it.
// JSON.parse rounds integers above 2^53, so producers must send such ids as strings.
async function handle({ payload: { pages } }, progress) {
  let words = 0;
  for (const [i, page] of pages.entries()) {
    progress((100 * i) / pages.length, `page ${i + 1}`); // throws if the job is cancelled or lost
    await sleep(100);
    words += page.match(/\S+/g)?.length ?? 0;
  }
  return { words };
}

// Any node can answer, and each call is safe to repeat.
async function call(path, value, giveUp = () => false) {
  const body = JSON.stringify(value);
  while (!giveUp()) {
    const [status, text] = await fetch(nodes[0] + path, { method: "POST", headers, body, signal: AbortSignal.timeout(10_000) })
      .then(async (answer) => [answer.status, await answer.text()])
      .catch((error) => [503, error.cause ?? error]);
    if (status === 200 || status === 409) return JSON.parse(text);
    console.error(`${nodes[0]}: ${text}`);
    if (status < 500 && status !== 429) process.exit(1);
    nodes.push(nodes.shift());
    await sleep(1000);
  }
  return [];
}

// Throws if a node would refuse the value.
function checked(value) {
  if (Buffer.byteLength(JSON.stringify(value) ?? "") > 65536) throw new RangeError("the value is over the limit of 64 KiB");
  return value;
}

async function run(job) {
  const beat = { lease: job.lease };
  let over = false;
  setTimeout(async function heartbeat() {
    const [answer] = await call("/v1/lease/heartbeat", [beat], () => over);
    if (answer?.status === "ok") setTimeout(heartbeat, 2000);
    else over = true;
  }, 2000);
  const progress = (percent, text = "") => {
    if (over) throw new Error("the job is cancelled or lost");
    beat.progress = { percent: Math.min(Math.max(Number(percent) || 0, 0), 100), text: String(text).slice(0, 1000) };
  };
  let end, onError = "failed";
  try {
    const result = await handle(job, progress);
    onError = "dead"; // The work is done. Another attempt would repeat it, and fail in the same way.
    end = { outcome: "completed", result: checked(result) };
  } catch (error) {
    end = { outcome: onError, error: inspect(error).slice(0, 100_000) };
  }
  over = true;
  await settle(job, end);
}

async function settle(job, end) {
  const [{ status }] = await call("/v1/lease/settle", [{ lease: job.lease, ...end }]);
  console.log(job.id, status === "ok" ? end.outcome : status);
}

// A signal does not end a poll: behind a proxy it could stay open, and lease a job to nobody.
let stopping = false;
function stop() {
  stopping = true;
  headers["Kelpie-Leaving"] = "true"; // in heartbeats it says that no job should wait for this worker
}
for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, stop);
(async () => {
  while (!stopping) {
    for (const job of await call("/v1/lease", poll, () => stopping)) await (stopping ? settle(job, { outcome: "released" }) : run(job));
  }
})();
