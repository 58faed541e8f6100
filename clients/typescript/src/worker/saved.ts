// The saved values and waits of one attempt. This runs in the thread of the handler.

import { brand } from "../brand.js";
import { type Duration, durationText } from "../duration.js";
import { KelpieError } from "../errors.js";
import { toJson } from "../json.js";
import { Discard } from "../outcomes.js";
import type { Attempt } from "./attempt.js";
import type { StopReason } from "./job.js";
import { moveOf, type Situation, type Timing } from "./move.js";
import { OpenCalls } from "./open-calls.js";
import { released, releasedAtStop } from "./outcome.js";
import type { Outcome } from "./protocol.js";
import { roomFault } from "./room.js";
import { decode, type Encoded, encode, type Schema } from "./saved-json.js";
import { SavedWarnings } from "./saved-warnings.js";

/** The attempt ends because its job moves or waits. That is no failure. Let it pass through your handler. */
export class JobSuspended extends KelpieError {
  override name = "JobSuspended";
  /** @internal */
  readonly outcome: Outcome;

  /** @internal */
  constructor(outcome: Outcome) {
    super("the attempt ends here, and the job goes on later");
    this.outcome = outcome;
  }
}

brand({ JobSuspended });

/** @internal What a node has of a job. */
export interface Stored {
  /** Values and signals. */
  saved?: Record<string, unknown>;
  signals?: string[];
  waits?: string[];
}

/** @internal A value as JSON. */
export interface Write {
  name: string;
  text: string;
}

/** @internal It is plain data, so that it can pass between threads. */
export interface SavedAnswer {
  stored?: Stored;
  /** The values are those of a TestKelpie. */
  isTest?: boolean;
  /** The save has changed the value. */
  isNew?: boolean;
  /** The node of the lease drains or stops. */
  isNodeLeaving?: boolean;
  stop?: StopReason;
  /** Why the node has refused the call. */
  refusal?: string;
  /** The attempt must end with this outcome. */
  suspend?: Outcome;
}

/** @internal Saves a value. Without one it reads all. It never rejects. */
export type CallSaved = (job: Attempt, write: Write | undefined) => Promise<SavedAnswer>;

const outcomes = { stay: undefined, move: released, leave: releasedAtStop };
/** The saved list of each once that has stored null in place of its result. */
const unstoredList = "kelpie.unstored";
/** A TestKelpie has no timeouts. It waits so long for a function that its handler has left behind. */
const testPatience = 1000;
const validName = /^(?!(\.|\.\.|cluster)$)[\w.-]{1,100}$/;

/** @internal */
export class Saved {
  /** The move or wait that has let the open calls end first. */
  delayedEnding: JobSuspended | undefined;
  readonly #job: Attempt;
  readonly #values = new Map<string, string>(); // as JSON, so that each load gets its own copy
  readonly #signals = new Map<string, string | undefined>(); // an open wait has no JSON
  readonly #onceNames = new Set<string>();
  readonly #answeredWaits = new Set<string>();
  readonly #schemas = new Map<string, Schema>(); // of each load
  readonly #open: OpenCalls;
  readonly #warnings: SavedWarnings;
  #hasRead = false;
  #isTest = false;
  #hasAdvanced = false;
  #isNodeLeaving = false;
  #dueMove: Outcome | undefined; // it waits for the running functions
  #hasFailedMeanwhile = false; // a function threw while a move or wait was due
  #lastCall: Promise<unknown> = Promise.resolve();

  constructor(job: Attempt) {
    this.#job = job;
    this.#open = new OpenCalls(job);
    this.#warnings = new SavedWarnings(job);
  }

  load(name: string, fallback: unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      if (schema) this.#schemas.set(name, schema);
      const text = await this.#valueOf(name);
      return text === undefined ? fallback : decode(`the saved value ${name}`, text, schema);
    });
  }

  save(name: string, value: unknown): Promise<void> {
    const job = this.#job;
    if (job.ending instanceof JobSuspended && !job.isFinishing) this.#warnings.lateSave();
    return this.#run(name, async () => {
      this.#checkMaySave(name);
      const encoded = encode(job.kind, name, value);
      if ("fault" in encoded) this.#discard(`cannot save ${name}: ${encoded.fault}`);
      await this.#inTurn(async () => {
        const { refusal, isNew } = await this.#write(name, encoded.text);
        if (refusal) this.#discard(refusal);
        await encoded.warnOfChanges(this.#schemas.get(name));
        const move = this.#moveOf(await job.timing(), { at: "save", isNew });
        if (move && !job.stopped) job.end(new JobSuspended(move));
      });
    });
  }

  once(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      if (this.#job.isFinishing && !this.#open.isNested) throw new JobSuspended(released);
      this.#checkMaySave(name);
      if (this.#onceNames.has(name)) this.#discard(`the name ${name} is used in two calls of once`);
      this.#onceNames.add(name);
      return this.#open.during(this.#open.onces, name, async () => {
        const text = await this.#valueOf(name);
        if (text === undefined) return this.#moveOrCall(name, f, schema);
        if (text !== "null" || !this.#unstored().includes(name)) return decode(`the saved value ${name}`, text, schema);
        this.#warnings.gotNull(name);
        return null;
      });
    });
  }

  waitFor(name: string, timeout: Duration, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      const after = durationText("timeout", timeout);
      if (this.#answeredWaits.has(name)) this.#warnings.waitedTwice(name);
      await this.#read();
      if (this.#values.has(name)) this.#discardClash(name);
      const [first] = this.#open.waits;
      if (first && first.name !== name) this.#warnings.secondWait(name, first.name);
      const text = this.#signals.get(name);
      if (text !== undefined) {
        this.#answeredWaits.add(name);
        return text === "null" ? null : decode(`the signal ${name}`, text, schema);
      }
      const outcome = `"outcome":"snoozed","after":"${after}","signal":"${name}"`;
      if (this.#open.isNested) {
        this.#warnings.waitInOnce(name);
        throw this.#job.end(new JobSuspended(outcome));
      }
      return this.#open.during(this.#open.waits, { name }, () => this.#endAfter(this.#open.noOnceOpen(), outcome));
    });
  }

  /** Waits for each open once, and for the saves that are on their way. */
  async finish(): Promise<void> {
    await this.#lastCall;
    await this.#open.allEnded(this.#isTest && !this.#job.ending ? testPatience : undefined);
    await this.#lastCall;
  }

  noteReturn(): void {
    if (this.#job.ending instanceof JobSuspended) this.#warnings.wentOn();
  }

  noteStop(): void {
    this.#open.wake();
  }

  /**
   * Says whether the error of a handler goes back to a failure before `delayedEnding`. Then the error counts.
   * Otherwise a job would wait for the answer to a question that it has failed to send.
   */
  isOwnFailure(error: unknown): boolean {
    return !this.#job.ending || (this.#hasFailedMeanwhile && error !== this.#job.ending);
  }

  async #moveOrCall(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    const timing = await this.#job.timing();
    this.#checkGoesOn();
    const { isNested } = this.#open;
    this.#dueMove ??= this.#moveOf(timing, { at: "once", isNested });
    if (this.#dueMove && !isNested) return this.#endAfter(this.#open.noneRunning(), this.#dueMove);
    const fault = this.#roomFault(name, "null");
    if (fault) this.#discard(`${fault}; the function of once was not called. For many items, keep a cursor with save`);
    return this.#open.during(this.#open.running, name, () => this.#callAndSave(name, f, schema));
  }

  async #callAndSave(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    let result: unknown;
    try {
      result = (await this.#open.enter(f)) ?? null;
    } catch (error) {
      this.#onceNames.delete(name); // the handler may try again
      if (this.#dueMove || this.#open.waits.size > 0) this.#hasFailedMeanwhile = true;
      throw error;
    }
    const encoded = encode(this.#job.kind, name, result);
    const text = await this.#inTurn(() => this.#saveResult(name, encoded, schema));
    return text === undefined ? result : decode(`the saved value ${name}`, text, schema);
  }

  /** Returns the JSON, unless it has stored null in its place. */
  async #saveResult(name: string, encoded: Encoded, schema: Schema): Promise<string | undefined> {
    if ("fault" in encoded) return this.#saveNull(name, `cannot save ${name}: ${encoded.fault}`);
    const { refusal } = await this.#write(name, encoded.text);
    if (refusal) return this.#saveNull(name, refusal);
    await encoded.warnOfChanges(schema);
    return encoded.text;
  }

  async #saveNull(name: string, why: string): Promise<undefined> {
    if (this.#isTest) this.#discard(why);
    const { refusal } = await this.#write(name, "null");
    if (refusal) this.#discard(refusal);
    await this.#write(unstoredList, JSON.stringify([...this.#unstored(), name])); // it may have no room
    this.#warnings.notStored(name, why);
  }

  #unstored(): unknown[] {
    const names: unknown = JSON.parse(this.#values.get(unstoredList) ?? "[]");
    return Array.isArray(names) ? names : [];
  }

  #moveOf(timing: Timing, call: Pick<Situation, "at" | "isNew" | "isNested">): Outcome | undefined {
    const move = moveOf({
      ...timing,
      ...call,
      isLeaving: timing.isLeaving || this.#isNodeLeaving,
      maxAttempts: this.#job.maxAttempts,
      hasAdvanced: this.#hasAdvanced,
      isOnceOpen: this.#open.onces.size > 0,
    });
    return outcomes[move];
  }

  async #endAfter(others: Promise<void>, outcome: Outcome): Promise<never> {
    await others;
    this.#checkGoesOn();
    this.delayedEnding = new JobSuspended(outcome);
    throw this.#job.end(this.delayedEnding);
  }

  #run<T>(name: string, work: () => Promise<T>): Promise<T> {
    const job = this.#job;
    const checked = async (): Promise<T> => {
      job.throwEnding();
      if (typeof name !== "string" || !validName.test(name)) {
        const rule = "must be 1 to 100 of A-Z a-z 0-9 . _ - and neither . nor .. nor cluster";
        this.#discard(`name ${JSON.stringify(String(name).slice(0, 120))}: ${rule}`);
      }
      return await work();
    };
    const guarded = async (): Promise<T> => {
      try {
        return await checked();
      } catch (error) {
        // A call that the handler has not awaited yet must not end the process.
        if (error === job.ending || error === job.stopped || error instanceof JobSuspended) promise.catch(() => {});
        throw error;
      }
    };
    const promise = guarded();
    return promise;
  }

  async #valueOf(name: string): Promise<string | undefined> {
    await this.#read();
    if (this.#signals.has(name)) this.#discardClash(name);
    return this.#values.get(name);
  }

  /** One call runs at a time, so that saves keep their order and a load sees them. */
  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const call = this.#lastCall.then(work);
    this.#lastCall = call.catch(() => {});
    const result = await call;
    this.#checkGoesOn();
    return result;
  }

  #read(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#hasRead) return;
      const { stored, refusal, isTest = false } = await this.#ask(undefined);
      if (refusal) this.#discard(refusal);
      if (!stored) return;
      const { saved, signals, waits } = stored;
      this.#hasRead = true;
      this.#isTest = isTest;
      for (const name of waits ?? []) this.#signals.set(name, undefined);
      for (const [name, value] of Object.entries(saved ?? {})) {
        (signals?.includes(name) ? this.#signals : this.#values).set(name, toJson(value, { bigint: true }) as string);
      }
    });
  }

  async #write(name: string, text: string): Promise<SavedAnswer> {
    const { running } = this.#open;
    const isRoomReserved = running.size > (running.has(name) ? 1 : 0);
    const refusal = isRoomReserved && this.#roomFault(name, text);
    if (refusal) return { refusal };
    const answer = await this.#ask({ name, text });
    if (answer.refusal) return answer;
    this.#values.set(name, text);
    this.#hasAdvanced ||= answer.isNew === true;
    this.#isNodeLeaving = answer.isNodeLeaving === true;
    return answer;
  }

  async #ask(write: Write | undefined): Promise<SavedAnswer> {
    const answer = await this.#job.callSaved(write);
    if (answer.stop) this.#job.stop(answer.stop);
    if (answer.suspend) this.#job.end(new JobSuspended(answer.suspend));
    return answer;
  }

  /** Each running function keeps room for null. */
  #roomFault(name: string, text: string): string | undefined {
    const reserved = [...this.#open.running].map((other) => [other, "null"] as const);
    const waits = [...this.#open.waits].map((wait) => wait.name);
    const fault = roomFault(new Map([...reserved, ...this.#values, [name, text]]), [...this.#signals.keys(), ...waits]);
    return fault && `cannot save ${name}: ${fault}`;
  }

  #checkGoesOn(): void {
    this.#job.check();
    this.#job.throwEnding();
  }

  #checkMaySave(name: string): void {
    if (!this.#job.leased.adds_to?.length) return;
    this.#discard(`cannot save ${name}: a job with adds_to would lose the jobs that it has added before`);
  }

  #discardClash(name: string): never {
    return this.#discard(`the name ${name} is used for both a value and a signal`);
  }

  #discard(why: string): never {
    throw this.#job.end(new Discard(why));
  }
}
