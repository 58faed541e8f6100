// The saved values and waits of one attempt. This runs in the thread of the handler.

import { brand } from "../brand.js";
import { type Duration, durationText } from "../duration.js";
import { KelpieError } from "../errors.js";
import { Discard } from "../outcomes.js";
import type { Attempt } from "./attempt.js";
import type { StopReason } from "./job.js";
import { isHalfLeft, moveOf, type Situation, type Timing } from "./move.js";
import { OpenCalls } from "./open-calls.js";
import { released, releasedAtStop } from "./outcome.js";
import { Patience } from "./patience.js";
import type { Outcome } from "./protocol.js";
import { decode, type Encoded, encode, type Schema } from "./saved-json.js";
import { SavedValues } from "./saved-values.js";
import { SavedWarnings } from "./saved-warnings.js";
import { placeholder, probing } from "./unstored.js";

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
  /** The save has started the timeout again at this Date.now(). */
  renewedAt?: number;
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
/** A TestKelpie has no timeouts. It waits so long for a function that its handler has left behind. */
const testPatience = 1000;
const validName = /^(?!(\.|\.\.|cluster)$)[\w.-]{1,100}$/;

/** @internal */
export class Saved {
  /** The move or wait that has let the open calls end first. */
  delayedEnding: JobSuspended | undefined;
  readonly #job: Attempt;
  readonly #onceNames = new Set<string>();
  readonly #answeredWaits = new Set<string>();
  readonly #schemas = new Map<string, Schema>(); // of each load
  readonly #open: OpenCalls;
  readonly #values: SavedValues;
  readonly #patience: Patience;
  readonly #warnings: SavedWarnings;
  #dueMove: Outcome | undefined; // it waits for the running functions
  #hasFailedMeanwhile = false; // a function threw while a move or wait was due

  constructor(job: Attempt) {
    this.#job = job;
    this.#open = new OpenCalls(job);
    this.#values = new SavedValues(job, this.#open, (write) => this.#ask(write));
    this.#patience = new Patience(this.#open, this.#values);
    this.#warnings = new SavedWarnings(job);
  }

  load(name: string, fallback: unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      if (schema) this.#schemas.set(name, schema);
      const text = await this.#valueOf(name);
      if (this.#values.isUnstored(name)) return this.#placeholder(name);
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
        // A save just before half time gets no extra time, and must not cost an unstored result.
        const isEarly = this.#values.unstored.size > 0 && isHalfLeft(await job.timing());
        const { refusal, isNew } = await this.#values.write(name, encoded.text);
        if (refusal) this.#discard(refusal);
        await encoded.warnOfChanges(this.#schemas.get(name));
        const move = this.#moveOf(await job.timing(), { at: "save", isNew: isNew && !isEarly });
        if (move && !job.stopped) job.end(new JobSuspended(move));
      });
    });
  }

  once(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      const isLeftBehind = this.#job.isFinishing && !this.#open.isNested;
      if (isLeftBehind && this.#open.running.size === 0) throw new JobSuspended(released);
      this.#checkMaySave(name);
      if (this.#onceNames.has(name)) this.#discard(`the name ${name} is used in two calls of once`);
      this.#onceNames.add(name);
      return this.#open.during(this.#open.onces, name, async () => {
        const text = await this.#valueOf(name);
        if (text === undefined) return this.#moveOrCall(name, isLeftBehind, () => this.#callAndSave(name, f, schema));
        if (!this.#values.isUnstored(name)) return decode(`the saved value ${name}`, text, schema);
        this.#warnings.gotPlaceholder(name);
        return this.#placeholder(name);
      });
    });
  }

  waitFor(name: string, timeout: Duration, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      const after = durationText("timeout", timeout);
      if (this.#answeredWaits.has(name)) this.#warnings.waitedTwice(name);
      await this.#read();
      if (this.#values.texts.has(name)) this.#discardClash(name);
      const [first] = this.#open.waits;
      if (first && first.name !== name) this.#warnings.secondWait(name, first.name);
      const text = this.#values.signals.get(name);
      if (text !== undefined) {
        this.#answeredWaits.add(name);
        return text === "null" ? null : decode(`the signal ${name}`, text, schema);
      }
      const outcome = `"outcome":"snoozed","after":"${after}","signal":"${name}"`;
      if (this.#open.isNested) {
        this.#warnings.waitInOnce(name);
        throw this.#job.end(new JobSuspended(outcome));
      }
      return this.#open.during(this.#open.waits, { name }, () => this.#endAfterOnces(name, outcome));
    });
  }

  /** Waits for each open once, and for the saves that are on their way. */
  async finish(): Promise<void> {
    await this.#values.lastCall;
    await this.#open.allEnded(this.#values.isTest && !this.#job.ending ? testPatience : undefined);
    await this.#values.lastCall;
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

  /** A once that must not start lets the running functions end first, but they may be waiting for it. */
  async #moveOrCall(name: string, isLeftBehind: boolean, call: () => Promise<unknown>): Promise<unknown> {
    const { running } = this.#open;
    for (let isOverdue = false; ; ) {
      const timing = await this.#job.timing();
      this.#checkGoesOn();
      if (this.#values.unstored.size > 0) {
        this.#dueMove = undefined; // it may have been decided before
        if (!isHalfLeft(timing) && this.#patience.mayAskForTime(timing)) {
          await this.#values.askForTime();
          continue;
        }
      }
      const isNested = isOverdue || this.#open.isNested;
      this.#dueMove ??= this.#moveOf(timing, { at: "once", isNested });
      if (isNested || !(this.#dueMove || isLeftBehind)) return this.#start(name, timing, call);
      const [oldest] = running.keys();
      if (oldest === undefined) {
        if (this.#dueMove && !isLeftBehind) this.#endDelayed(this.#dueMove);
        this.#onceNames.delete(name);
        throw new JobSuspended(released);
      }
      isOverdue = await this.#patience.endsForOnce(timing);
      if (isOverdue) this.#warnings.onceInVain(name, oldest);
    }
  }

  #start(name: string, { age }: Timing, call: () => Promise<unknown>): Promise<unknown> {
    const fault = this.#values.roomFault(name, "null");
    if (fault) this.#discard(`${fault}; the function of once was not called. For many items, keep a cursor with save`);
    return this.#open.run(name, age, call);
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
    // To pass on the placeholder of an inner once is no use of it.
    const encoded = probing(() => encode(this.#job.kind, name, result));
    const text = await this.#inTurn(() => this.#saveResult(name, encoded, schema));
    return text === undefined ? result : decode(`the saved value ${name}`, text, schema);
  }

  /** Returns the JSON, unless it has stored null in its place. */
  async #saveResult(name: string, encoded: Encoded, schema: Schema): Promise<string | undefined> {
    if ("fault" in encoded) return this.#saveNull(name, `cannot save ${name}: ${encoded.fault}`);
    const { refusal } = await this.#values.write(name, encoded.text);
    if (refusal) return this.#saveNull(name, refusal);
    await encoded.warnOfChanges(schema);
    return encoded.text;
  }

  async #saveNull(name: string, why: string): Promise<undefined> {
    if (this.#values.isTest) this.#discard(why);
    const { refusal } = await this.#values.writeUnstored(name);
    if (refusal) this.#discard(refusal);
    this.#warnings.notStored(name, why);
  }

  #placeholder(name: string): unknown {
    return placeholder(name, (why) => this.#discard(why));
  }

  #moveOf(timing: Timing, call: Pick<Situation, "at" | "isNew" | "isNested">): Outcome | undefined {
    const move = moveOf({
      ...timing,
      ...call,
      isLeaving: timing.isLeaving || this.#values.isNodeLeaving,
      maxAttempts: this.#job.maxAttempts,
      hasAdvanced: this.#values.hasAdvanced,
      hasUnstored: this.#values.unstored.size > 0,
      isOnceOpen: this.#open.onces.size > 0,
    });
    return outcomes[move];
  }

  async #endAfterOnces(name: string, outcome: Outcome): Promise<never> {
    const { onces, running } = this.#open;
    while (onces.size > 0 || !(await this.#open.staysIdle())) {
      const timing = await this.#job.timing();
      this.#job.check();
      const [oldest = ""] = running.keys();
      if (onces.size > 0 && (await this.#patience.endsForWait(timing))) {
        this.#warnings.waitInVain(name, oldest);
        break;
      }
    }
    this.#checkGoesOn();
    return this.#endDelayed(outcome);
  }

  #endDelayed(outcome: Outcome): never {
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
    if (this.#values.signals.has(name)) this.#discardClash(name);
    return this.#values.texts.get(name);
  }

  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = await this.#values.inTurn(work);
    this.#checkGoesOn();
    return result;
  }

  #read(): Promise<void> {
    return this.#inTurn(async () => {
      const refusal = await this.#values.read();
      if (refusal) this.#discard(refusal);
    });
  }

  async #ask(write: Write | undefined): Promise<SavedAnswer> {
    const answer = await this.#job.callSaved(write);
    if (answer.stop) this.#job.stop(answer.stop);
    if (answer.suspend) this.#job.end(new JobSuspended(answer.suspend));
    return answer;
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
