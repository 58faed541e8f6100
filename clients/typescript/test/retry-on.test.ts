import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Discard,
  defineJob,
  EnqueueManyError,
  OutcomeUnknown,
  QueueFull,
  RetryIn,
  Snooze,
  Unavailable,
} from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import { type HandleOptions, Worker } from "@kelpiehq/client/worker";

const work = defineJob<number>("work");
class Offline extends Error {}
class Unplugged extends Offline {}
const moduleOf = (body: string): URL =>
  new URL(`data:text/javascript,${encodeURIComponent(`export default (n) => { ${body} }`)}`);

/** Runs a job for each error, or three in a thread. */
async function endsOf(options: HandleOptions, errors: unknown[] | URL, log: string[] = []): Promise<string[]> {
  const kelpie = new TestKelpie();
  const note = (line: string): void => void log.push(line);
  const worker = new Worker(kelpie, { logger: { info: note, warn: note, error: note } });
  if (errors instanceof URL) worker.handle(work, errors, options);
  else worker.handle(work, (n) => Promise.reject(errors[n]), options);
  for (let n = 0; n < (errors instanceof URL ? 3 : errors.length); n++) await kelpie.enqueue(work, n);
  await kelpie.drain(worker);
  return kelpie.jobs().map(({ state, runs }) => `${state} ${runs}`);
}

test("only the errors of retryOn get another attempt, and the outcomes work as always", async () => {
  const log: string[] = [];
  const errors = [new Unplugged(), new RangeError("bug"), "text", new RetryIn(1), new Snooze(1), new Discard()];
  const ends = await endsOf({ retryOn: [Offline] }, errors, log);
  assert.deepEqual(ends, ["dead 3", "dead 1", "dead 1", "dead 3", "delayed 1", "dead 1"]);
  assert.match(log.join("\n"), /RangeError: bug/);
  assert.deepEqual(await endsOf({ retryOn: [Error] }, [new Discard()]), ["dead 1"]);
  assert.deepEqual(await endsOf({ retryOn: [] }, [new Offline()]), ["dead 1"]);
});

test("a retryOn that fails is logged, and costs the job no attempt", async () => {
  const log: string[] = [];
  assert.deepEqual(await endsOf({ retryOn: (error) => (error as Error).name === "" }, [null], log), ["dead 3"]);
  assert.match(log.join("\n"), /retryOn failed for job .*TypeError/);
});

test("retryOn gets the code of an error from a thread, and is not asked if the thread ends", async () => {
  const retryOn = (error: unknown): boolean => (error as { code?: string }).code === "ECONNRESET";
  const module = moduleOf(
    `if (n === 2) process.exit(1); throw Object.assign(new Error(), { code: ["ECONNRESET", "EPERM"][n] })`,
  );
  assert.deepEqual(await endsOf({ retryOn }, module), ["dead 3", "dead 1", "dead 3"]);
});

test("a wrong retryOn is refused", async () => {
  for (const retryOn of [Offline, Error, ["ECONNRESET"], [new Offline()], "all", async () => true]) {
    await assert.rejects(endsOf({ retryOn } as never, []), /retryOn of work: must be a list of error classes/);
  }
  await assert.rejects(endsOf({ retryOn: [Offline] }, moduleOf("")), /must be a function/);
  await assert.rejects(endsOf({ retry: [] } as never, []), /unknown option retry/);
});

test("an outage of the nodes does not make a job dead at once", async () => {
  const outages = [new Unavailable("away"), new QueueFull("full"), new OutcomeUnknown("lost")];
  const many = [new EnqueueManyError(outages, "k"), new EnqueueManyError([...outages, new TypeError()], "k")];
  const ends = await endsOf({ retryOn: [Offline] }, [...outages, ...many]);
  assert.deepEqual(ends, ["dead 3", "dead 3", "dead 3", "dead 3", "dead 1"]);
  const module = moduleOf(`throw Object.assign(new Error(), { name: n ? "Other" : "Unavailable" })`);
  assert.deepEqual(await endsOf({ retryOn: () => false }, module), ["dead 3", "dead 1", "dead 1"]);
});

test("the log says which failure was the last", async () => {
  const log: string[] = [];
  await endsOf({ retryOn: [Offline] }, [new Offline(), new RangeError()], log);
  assert.deepEqual(log.map((line) => line.split("attempt ")[1]).sort(), [
    "1 of 3, and is dead: RangeError",
    "1 of 3: Offline",
    "2 of 3: Offline",
    "3 of 3, and is dead: Offline",
  ]);
});
