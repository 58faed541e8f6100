// Drives @kelpiehq/client for the conformance suite. README.md has the protocol.
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";
import { Discard, defineJob, defineSchedule, Kelpie, Outbox, RetryIn, Snooze, Step } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";

const settings = JSON.parse(process.env.DRIVER_SETTINGS ?? "{}");
const { queue } = settings;
const kelpie = new Kelpie({
  ca: settings.ca ? readFileSync(settings.ca) : undefined,
  requestTimeout: settings.request_ms,
  retryFor: settings.retry_ms,
});
const outbox = new Outbox("sqlite");

const currentTag = new AsyncLocalStorage();
for (const producer of settings.tag ? [kelpie, outbox] : []) {
  producer.onEnqueue(({ meta }) => {
    meta.tag ??= currentTag.getStore();
  });
}

/** Writes one line at once, also before a handler blocks or crashes. A bigint keeps its digits. */
function write(value) {
  const text = JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `bigint:${part}` : part));
  let rest = Buffer.from(`${text.replace(/"bigint:(-?\d+)"/g, "$1")}\n`);
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(1, rest));
    } catch (error) {
      if (error.code !== "EAGAIN") throw error;
    }
  }
}

function requestOf(job) {
  const options = {
    queue,
    id: job.id,
    unique: job.unique,
    group: job.group,
    order: job.order,
    delay: job.delay_ms,
    maxAttempts: job.max_attempts,
    timeout: job.timeout_ms,
    keepResult: job.keep_result,
    at: job.at && new Date(job.at),
    priority: job.priority,
    backoff: { type: job.backoff, delay: job.backoff_base_ms, max: job.backoff_max_ms },
    retention: job.retention_ms,
    expires: job.expires_ms,
    uniqueFor: job.unique_for_ms,
    uniqueWhile: job.unique_while,
    onDuplicate: job.on_duplicate,
    meta: job.meta,
  };
  return { kind: job.kind, data: job.payload, options };
}

function stepOf({ step, after, inputs, when, adds_to: addsTo, payloads, ...job }) {
  const links = { after, inputs, when, addsTo };
  const request = requestOf(job);
  if (!payloads) return Step.job(step, request, links);
  return Step.batch(step, job.kind, payloads, { ...request.options, ...links });
}

async function collect(items, convert) {
  const all = [];
  for await (const item of items) all.push(convert(item));
  return all;
}

const handles = new Map();
const handleOf = (id) => handles.get(id) ?? kelpie.job(queue, id);

const follow = (id) => collect(handleOf(id).output(), (part) => ({ ...part, at_ms: Date.now() }));

function withSqlite(file, use) {
  using db = new DatabaseSync(file, { timeout: 60_000 }); // a node that relays the outbox may hold the lock
  use(db);
}

const outcomeOf = (one) =>
  one instanceof Error ? { error: one.message, class: one.name, key: one.key } : { id: one.id };

const commands = {
  async enqueue({ job }) {
    const { kind, data, options } = requestOf(job);
    const ofCall = { traceparent: job.traceparent, idempotencyKey: job.idempotency_key };
    const handle = await kelpie.enqueue(kind, data, { ...options, ...ofCall });
    handles.set(handle.id, handle);
    return { id: handle.id };
  },
  async enqueue_many({ jobs }) {
    const all = await kelpie.enqueueMany(jobs.map(requestOf), { traceparent: jobs[0]?.traceparent });
    return { ids: all.map(({ id }) => id) };
  },
  async enqueue_each({ jobs }) {
    const calls = jobs.map((job) => commands.enqueue({ job }).catch((error) => error));
    return { outcomes: (await Promise.all(calls)).map(outcomeOf) };
  },
  result: async ({ id, timeout_ms }) => ({ result: (await handleOf(id).result({ timeout: timeout_ms })) ?? null }),
  output: async ({ ids }) => ({ result: await Promise.all(ids.map(follow)) }),
  cancel: async ({ id }) => void (await handleOf(id).cancel()),
  signal: ({ id, name, value }) => handleOf(id).signal(name, value),
  set_schedule: async ({ name, cron, job }) => void (await kelpie.setSchedule(name, cron, requestOf(job))),
  remove_schedule: ({ name }) => kelpie.removeSchedule(name),
  async sync_schedules({ schedules, revision }) {
    const all = Object.entries(schedules).map(([name, cron]) =>
      defineSchedule(`${queue}.${name}`, defineJob("echo", { queue }), {
        cron,
        missed: "all",
        payload: { value: name },
      }),
    );
    const done = await kelpie.syncSchedules(queue, all, { revision });
    return { result: [done.revision, done.outdated] };
  },
  request: async ({ method, path, body }) => ({ result: (await kelpie.request(method, path, body)) ?? null }),
  async start_flow({ steps, id, retention_ms }) {
    return { id: (await kelpie.startFlow(steps.map(stepOf), { id, retention: retention_ms })).id };
  },
  async flow({ id, method, timeout_ms }) {
    const got = await kelpie.flow(id)[method]({ timeout: timeout_ms });
    return { result: got.steps ? `${got.state}: ${got.steps.map(({ state }) => state).join(" ")}` : got };
  },
  flow_skip: async ({ id, step, index }) => ({ result: await kelpie.flow(id).skip(step, { index }) }),
  flow_jobs: async ({ id, step, failed }) => ({
    result: await collect(kelpie.flow(id).jobs(step, { failed }), (job) => job),
  }),
  flows: async ({ state }) => ({ ids: await collect(kelpie.flows({ state }), ({ id }) => id) }),
  sql: ({ file, script }) => withSqlite(file, (db) => db.exec(script)),
  outbox({ file, jobs, end }) {
    const { sql, args, ids } = outbox.insert(jobs.map(requestOf), { traceparent: jobs[0].traceparent });
    withSqlite(file, (db) => {
      db.exec("BEGIN");
      db.prepare(sql).run(...args);
      db.exec(end);
    });
    return { ids };
  },
};

async function client() {
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line);
    try {
      write((await currentTag.run(command.tag, commands[command.op], command)) ?? {});
    } catch (error) {
      const { name, message, status, detail, key } = error;
      const outcomes = error.outcomes?.map(outcomeOf);
      write({ error: name, message, status, detail, key, outcomes });
    }
  }
}

function emit(event, { id, fence }, more) {
  write({ event, id, fence, pid: process.pid, ...more });
}

const results = {
  nan: () => ({ n: Number.NaN }),
  opaque: () => ({ n: 1n }),
  date: () => ({ n: new Date("2030-01-02") }),
  text: (size) => "x".repeat(size),
  cycle() {
    const list = [];
    list.push(list);
    return list;
  },
};

const failures = {
  error: () => new RangeError("boom"),
  discard: () => new Discard("boom"),
  retry: (ms) => new RetryIn(ms, "boom"),
  snooze: (ms) => new Snooze(ms),
};

const wait = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** It is also the handler of the kind `thread`, for which the worker loads this file in a thread. */
export default function loop() {
  for (;;) wait(10); // leaves the CPU to other tests
}

async function sleepUntil({ ms = 0, until }, job) {
  if (ms > 0) await job.sleep(ms);
  while (until && !existsSync(until)) await job.sleep(20);
}

const uses = { length: (result) => result.length, ignore: () => null };
const handlerContexts = new WeakMap();

const calls = {
  save: ({ name, value = null, size, nan }, job) => job.save(name, nan ? Number.NaN : size ? "x".repeat(size) : value),
  load: ({ name }, job) => job.load(name),
  async once({ name, size, use, calls: inner = [] }, job) {
    const result = await job.once(name, async () => {
      emit("once", job);
      await calls.each({ calls: inner }, job);
      return size ? "x".repeat(size) : job.fence;
    });
    return use ? uses[use](result) : result;
  },
  async each({ calls: inner }, job) {
    const values = [];
    for (const call of inner) values.push((await calls[call.op](call, job)) ?? null);
    return values;
  },
  elsewhere: ({ call }, job) => handlerContexts.get(job).runInAsyncScope(() => calls[call.op](call, job)),
  mark: (_, job) => emit("mark", job, { left_ms: job.deadline - Date.now() }),
  hang: () => new Promise(() => {}),
  all: ({ calls: inner }, job) => Promise.all(inner.map((call) => calls[call.op](call, job))),
  wait_for: ({ name, ms }, job) => job.waitFor(name, ms),
  sleep: sleepUntil,
  write: ({ text, times = 1 }, job) => job.write(text.repeat(times)),
  async words({ times, ms }, job) {
    for (let n = 0; n < times; n++) {
      job.write(`${job.attempt}:${n}:${Date.now()} `);
      await job.sleep(ms);
    }
  },
  fail(_, job) {
    if (job.attempt === 1) throw new RetryIn(0);
  },
};

const handlers = {
  echo: ({ value = null }) => value,
  meta: (_, job) => job.meta,
  typed: ({ n }) => n,
  async sleep(data, job) {
    try {
      job.progress(40, "sleeping");
      job.log("sleeping");
      await sleepUntil(data, job);
    } catch (error) {
      emit("stop", job);
      throw error;
    }
    return job.fence;
  },
  async ignore({ until }, job) {
    job.signal.addEventListener("abort", () => emit("stop", job));
    while (!existsSync(until)) await sleep(20);
    return job.fence;
  },
  block({ ms = 0 }, job) {
    wait(ms);
    return job.fence;
  },
  freeze({ pipe }, job) {
    writeFileSync(pipe, Buffer.alloc(1 << 20));
    return job.fence;
  },
  loop,
  hang: (_, job) => (job.attempt === 1 ? new Promise(() => {}) : job.fence),
  waits: ({ id }) => kelpie.job(queue, id).result(),
  async program(_, job) {
    const child = spawn("sleep", ["600"], { stdio: "inherit" });
    emit("program", job, { program: child.pid });
    return (await once(child, "exit"))[1];
  },
  async command({ script }, job) {
    const child = spawn("sh", ["-c", script], { stdio: ["ignore", "pipe", "ignore"] });
    child.stdout.once("data", (line) => emit("program", job, { program: Number(line) }));
    if ((await once(child, "exit"))[0] !== 0) throw new Error("the command has failed");
  },
  async leak() {
    for (const leaked = []; ; await sleep(1)) leaked.push(new Array(1 << 20).fill(0));
  },
  fail({ how = "error", ms = 0 }) {
    throw failures[how](ms);
  },
  hold({ ms = 0 }, job) {
    job.holdGroup(ms);
    return [job.group ?? null, job.order ?? null];
  },
  async collect(_, job) {
    const inputs = await collect(job.inputs(), ({ state, result }) => (state === "failed" ? state : (result ?? null)));
    return { flow: job.flow, step: job.step, inputs };
  },
  add({ step, values = [], failures = 0 }, job) {
    for (const value of values) job.add(step, { value });
    if (job.attempt <= failures) throw new RetryIn(0);
    return values.length;
  },
  result: ({ what, size }) => results[what](size),
  quiet: () => Number.NaN,
  spawn: async () => (await kelpie.enqueue("echo", undefined, { queue, keepResult: true })).id,
  crash: () => process.kill(process.pid, "SIGKILL"),
  async script(data, job) {
    handlerContexts.set(job, new AsyncResource("handler"));
    const values = [];
    try {
      for (const call of data.calls) {
        values.push((await calls[call.op](call, job)) ?? null);
        emit("call", job);
      }
    } catch (error) {
      if (data.catch) return "caught";
      throw error;
    }
    return values;
  },
};

function many(jobs) {
  const asks = (what) => jobs.some(({ data }) => data?.do === what);
  if (asks("crash")) process.kill(process.pid, "SIGKILL");
  if (asks("fail-call")) throw failures.error();
  if (asks("discard-call")) throw failures.discard();
  const answers = jobs.map(({ data }) => {
    if (data?.do === "fail") return failures.error();
    if (data?.do === "discard") return failures.discard();
    return { n: data?.n, of: jobs.length };
  });
  return asks("short") ? answers.slice(1) : answers;
}

async function rows(jobs) {
  if (jobs.some(({ data }) => data.do === "hang")) await new Promise(() => {});
  const { ok, status } = await fetch(settings.service, {
    method: "POST",
    body: JSON.stringify(jobs.map(({ data }) => data)),
  });
  if (!ok) throw new Error(`status ${status}`);
  return jobs.map(({ data }) => 2 * data.n);
}

const integerN = {
  "~standard": {
    validate: (value) =>
      Number.isInteger(value?.n) ? { value } : { issues: [{ path: ["n"], message: "must be an integer" }] },
  },
};

async function work() {
  const worker = new Worker(kelpie, {
    concurrency: settings.concurrency,
    lease: settings.lease_ms,
    heartbeat: settings.heartbeat_ms,
    shutdownTimeout: settings.grace_ms,
    stuckTimeout: settings.stuck_ms,
    ahead: settings.ahead,
    onError: settings.hook && ((error, job) => emit("error", job, { error: error.name, message: error.stack })),
  }).use(async (job, next) => {
    emit("start", job, { attempt: job.attempt, traceparent: job.traceparent });
    try {
      await next();
    } finally {
      emit("end", job);
    }
  });
  const defined = { maxAttempts: settings.max_attempts, timeout: settings.timeout_ms };
  for (const [kind, handler] of Object.entries(handlers)) {
    const schema = kind === "typed" ? integerN : undefined;
    const definition = defineJob(kind, { queue, schema, keepResult: kind !== "quiet" && kind !== "add", ...defined });
    worker.handle(definition, (data, job) => handler(data ?? {}, job), kind === "command" ? { retryOn: [] } : {});
  }
  if (settings.many)
    worker.handleMany(defineJob("many", { queue, keepResult: true, ...defined }), { size: 10, wait: 200 }, many);
  const ofRows = { size: 50, wait: settings.wait_ms ?? 200, calls: settings.calls };
  if (settings.service) worker.handleMany(defineJob("rows", { queue, keepResult: true }), ofRows, rows);
  if (settings.thread) worker.handle(defineJob("thread", { queue }), new URL(import.meta.url));
  for (let i = 0; i < (settings.more_kinds ?? 0); i++) worker.handle(defineJob(`more${i}`, { queue }), handlers.spawn);
  await worker.run();
}

if (isMainThread) await (process.argv[2] === "worker" ? work() : client());
