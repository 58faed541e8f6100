// A handler gets the value that was sent, or the enqueue warns or refuses.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { inspect, isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import { defineJob, type JobDefinition, Kelpie, Outbox, Step } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { Worker } from "@kelpiehq/client/worker";
import { transformSync } from "esbuild";
import { z } from "zod";
import { skip, startNode } from "./dev-node.js";
import { Inbox } from "./fake-node.js";

class Refund {
  constructor(readonly at: unknown) {}
}

class PartialRefund {
  readonly #cents: number;
  constructor(
    readonly order: number,
    cents: number,
  ) {
    this.#cents = cents;
  }
  get cents(): number {
    return this.#cents;
  }
}

class LateRefund extends PartialRefund {}

class EncodedRefund extends PartialRefund {
  toJSON(): object {
    return { order: this.order, cents: this.cents };
  }
}

/** None of its private members holds data of an instance. */
class Label {
  static #count = 0;
  readonly color = "#fff";
  static next(): number {
    // biome-ignore lint/complexity/noThisInStatic: it looks like the use of a field
    return ++this.#count;
  }
  #upper(): string {
    return this.color.toUpperCase();
  }
  get #loud(): string {
    return `${this.#upper()}!`;
  }
  toString(): string {
    return this.#loud;
  }
}

const plain = [
  null,
  true,
  0,
  -17,
  0.1,
  1e21,
  5e-324,
  2 ** 53,
  2n ** 64n,
  -(2n ** 53n),
  "",
  "é🐕",
  '\0\n"\\<',
  "\ud800",
];
const changed: [name: string, value: unknown][] = [
  ["a Date", new Date(0)],
  ["a Uint8Array", new Uint8Array([1])],
  ["a Buffer", Buffer.from("a")],
  ["a URL", new URL("https://example.org")],
  ["a Refund", new Refund(1)],
  ["an EncodedRefund", new EncodedRefund(17, 500)],
  ["a Label", new Label()],
  ["a BigInt", 17n],
  ["undefined", [undefined]],
];
const refused: unknown[] = [
  ...[Number.NaN, Number.POSITIVE_INFINITY, Symbol("a"), () => 1, new Map(), new Set([1]), new WeakMap(), /a/],
  ...[new Date(Number.NaN), new Refund(new Date(Number.NaN)), new Error("a"), new Blob(["a"]), new ArrayBuffer(1)],
  ...[new Headers({ a: "b" }), new URLSearchParams("a=b")],
  ...[new PartialRefund(17, 500), new LateRefund(17, 500), Object.assign(new Error("lost"), { code: 1 })],
];

let seed = Number(process.env.KELPIE_TEST_SEED ?? 1);
const rounds = process.env.KELPIE_TEST_LONG ? 30 : 1;

function pick<T>(choices: readonly T[]): T {
  seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
  return choices[(seed >>> 16) % choices.length] as T;
}

/** Returns a random tree of plain values that has the leaf somewhere. */
function around(leaf: unknown, depth = pick([0, 1, 2, 3])): unknown {
  if (depth === 0) return leaf;
  const parts = pick([[], [0], [0, 0]]).map(() => around(pick(plain), depth - 1));
  parts.splice(pick([0, 1, 2]), 0, around(leaf, depth - 1));
  const key = (i: number): string =>
    pick(
      [
        ["a", "ü", "length"],
        ["0", "", "12345678901234567890"],
        ["__proto__", "toJSON", "constructor"],
      ][i] ?? [],
    );
  return pick([true, false]) ? parts : Object.fromEntries(parts.map((part, i) => [key(i), part]));
}

/** Returns a function that gives the warnings so far. */
function watchWarnings(t: TestContext): () => Promise<string[]> {
  const messages: string[] = [];
  const listener = ({ name, message }: Error): unknown => name === "KelpieWarning" && messages.push(message);
  process.on("warning", listener);
  t.after(() => void process.off("warning", listener));
  return () => setImmediate(messages);
}

type Job = JobDefinition<unknown>;

/** Each way enqueues one job of its own kind. */
function waysOf(
  kelpie: Kelpie,
  worker: Worker,
  url: string,
): Record<string, (job: Job, data: unknown) => Promise<unknown>> {
  const adders = new Inbox<(add: (data: unknown) => void) => void>();
  const adder = defineJob("adder");
  worker.handle(adder, async (_, job) => (await adders.take())((data) => job.add("all", data)));
  return {
    single: (job, data) => kelpie.enqueue(job, data),
    shared: (job, data) => Promise.all([kelpie.enqueue("echo"), kelpie.enqueue("echo"), kelpie.enqueue(job, data)]),
    many: (job, data) => kelpie.enqueueMany([job.request(data)]),
    step: (job, data) => kelpie.startFlow([Step.job("one", job.request(data))]),
    batch: (job, data) => kelpie.startFlow([Step.batch("all", job, [data])]),
    async schedule(job, data) {
      await kelpie.setSchedule("rare", "0 0 29 2 *", job.request(data));
      await kelpie.request("POST", "/v1/schedules/rare/run");
    },
    async outbox(job, data) {
      const [, kind, queue, payload] = new Outbox("sqlite").insert(job.request(data)).args;
      const body = `{"kind":"${kind}","payload":${payload}}`; // as the relay reads the row
      await fetch(`${url}/v1/queues/${queue}/jobs`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body,
      });
    },
    async add(job, data) {
      const first = Step.job("one", adder.request(), { addsTo: "all" });
      await kelpie.startFlow([first, Step.batch("all", job, [], { after: "one" })]);
      await new Promise((resolve) => adders.put((add) => resolve((async () => add(data))())));
    },
  };
}

test("random values arrive equal by each way, or give a warning or an error", { skip }, async (t) => {
  const url = await startNode(t);
  const warnings = watchWarnings(t);
  const kelpie = new Kelpie({ url, retryFor: "1m" });
  const worker = new Worker(kelpie, { manageProcess: false });
  const ways = Object.entries(waysOf(kelpie, worker, url)).map(([kind, send]) => {
    const [job, arrived] = [defineJob<unknown>(kind), new Inbox<unknown>()];
    worker.handle(job, (data) => arrived.put(data));
    return { kind, arrived, send: (data: unknown) => send(job, data) };
  });
  void worker.run();

  const check = async ({ kind, send, arrived }: (typeof ways)[number], cases: ReturnType<typeof casesOf>) => {
    const own = async () => (await warnings()).filter((text) => text.split(":")[0]?.endsWith(kind));
    for (const data of cases.plain) {
      await send(data);
      const got = await arrived.take();
      assert.ok(isDeepStrictEqual(got, data), `${kind}: ${inspect({ data, got }, { depth: null })}`);
    }
    for (const data of cases.refused) await assert.rejects(send(data), /is not JSON/, `${kind}: ${inspect(data)}`);
    assert.deepEqual(await own(), []);
    for (const { name, data } of cases.changed) {
      await send(data);
      await arrived.take();
      assert.equal((await own()).filter((text) => text.includes(`: ${name} in data`)).length, 1, `${kind}: ${name}`);
    }
  };
  await Promise.all(ways.map((way) => check(way, casesOf()))).finally(() => worker.close({ force: true }));
});

function casesOf(): { plain: unknown[]; refused: unknown[]; changed: { name: string; data: unknown }[] } {
  const repeated = <T>(list: T[]): T[] => Array.from({ length: rounds }, () => list).flat();
  return {
    plain: [...Array(rounds * 3)].map(() => plain.map((leaf) => around(leaf))),
    refused: repeated(refused).map((leaf) => around([leaf])), // a bare function could become a toJSON
    changed: repeated(changed).map(([name, leaf]) => ({ name, data: around(leaf) })),
  };
}

test("a value that the schema converts back gives no warning", async (t) => {
  const warnings = watchWarnings(t);
  const kelpie = new TestKelpie();
  const schema = z.object({ at: z.coerce.date(), ids: z.array(z.coerce.bigint()), more: z.unknown().optional() });
  const job = defineJob("typed", { schema });
  const data = { at: new Date(0), ids: [1n, 2n ** 64n] };
  const got: unknown[] = [];
  await kelpie.enqueue(job, data);
  await kelpie.startFlow([Step.batch("all", job, [data])]);
  new Outbox("sqlite").insert(job.request(data));
  await kelpie.drain(new Worker(kelpie).handle(job, (data) => void got.push(data)));
  assert.deepEqual(got, [data]);
  assert.deepEqual(await warnings(), []);

  // The schema would turn null into the year 1970.
  await assert.rejects(kelpie.enqueue(job, { ...data, at: new Date("soon") }), /an invalid Date in data\.at is not/);
  for (const n of [1, 2]) await kelpie.enqueue(job, { ...data, more: [new Date(n)] });
  assert.match((await warnings()).join("\n"), /^job typed: a Date in data\.more\.0 arrives as another type.*$/);
});

test("a changed result gives a warning, and completes its job", async (t) => {
  const warnings = watchWarnings(t);
  const kelpie = new TestKelpie();
  const job = defineJob("fetch", { keepResult: true });
  const handle = await kelpie.enqueue(job);
  await kelpie.drain(new Worker(kelpie).handle(job, () => ({ headers: new Headers() })));
  assert.deepEqual(await handle.result(), { headers: {} });
  assert.match((await warnings()).join("\n"), /a Headers in result\.headers/);
});

test("the refusal of a private field names it, also in compiled code", async () => {
  const kelpie = new TestKelpie();
  const job = defineJob<unknown>("refund");
  const text = /a LateRefund in data\.all\.0 is not JSON: its field #cents would be lost; .* toJSON/;
  await assert.rejects(kelpie.enqueue(job, { all: [new LateRefund(17, 500)] }), text);
  await assert.rejects((await kelpie.enqueue(job, {})).signal("a", new LateRefund(17, 500)), /#cents would be lost/);

  const source = "class Refund { #cents = 500; get cents() { return this.#cents; } }";
  const compiled = [
    'class Refund { get cents() { return __classPrivateFieldGet(this, _Refund_cents, "f"); } }', // by tsc
    transformSync(source, { target: "es2021" }).code,
  ];
  for (const code of compiled) {
    await assert.rejects(kelpie.enqueue(job, runInNewContext(`${code}; new Refund()`)), /#cents would be lost/);
  }
});

test("a result or a saved value with a private field completes its job", async (t) => {
  watchWarnings(t);
  const kelpie = new TestKelpie();
  const job = defineJob("refund", { keepResult: true });
  const handle = await kelpie.enqueue(job);
  const worker = new Worker(kelpie).handle(job, async (_, running) => {
    await running.save("refund", new PartialRefund(17, 500));
    return new PartialRefund(17, 500);
  });
  await kelpie.drain(worker);
  assert.deepEqual(await handle.result(), { order: 17 });
});

test("a large integer arrives as a bigint, also 9,000 levels deep", async () => {
  const depth = 9000; // a reviver of JSON.parse would overflow the stack
  const text = `${"[".repeat(depth)}${2n ** 63n}${"]".repeat(depth)}`;
  const fetch = async () => new Response(text, { headers: { "content-type": "application/json" } });
  let value: unknown = await new Kelpie({ url: "http://kelpie.invalid", fetch }).request("GET", "/v1/jobs");
  for (let level = 0; level < depth; level++) [value] = value as unknown[];
  assert.equal(value, 2n ** 63n);
});

test("a large integer arrives as a bigint at each place where JSON allows a number", async () => {
  const big = 2n ** 53n + 1n;
  const cases: [string, unknown][] = [
    [`${big}`, big],
    [`-${big}`, -big],
    [`[${big}]`, [big]],
    [`[1,-${big}]`, [1, -big]],
    [`{"a":${big}}`, { a: big }],
    [`{"a":\r\n\t${big}}`, { a: big }],
    [`{"a":"b: ${big}"}`, { a: `b: ${big}` }],
  ];
  for (const [text, want] of cases) {
    const fetch = async () => new Response(text, { headers: { "content-type": "application/json" } });
    assert.deepEqual(await new Kelpie({ url: "http://kelpie.invalid", fetch }).request("GET", "/v1/jobs"), want, text);
  }
});
