// Implements `job.save`, `job.load`, `job.once` and `job.waitFor` for one attempt. It runs in the handler's
// thread.
//
// A long job must survive deploys and timeouts, so it saves values in Redis, through a node (a Kelpie server). The
// job can then *yield*: its run ends early without spending an attempt, and its handler starts again from the top
// on any worker, where it loads the saved values. Identifiers and messages call a yield a "move".
//
// For example, a job with a timeout of 10 minutes calls `once("charge", pay)` and then `once("ship", send)`. `pay`
// returns in minute 6, and its result is saved. Less than half of the timeout is left, so the second `once` throws
// JobSuspended instead of calling `send`. In the next run, the first `once` returns the saved result without
// calling `pay`, and `send` starts with a fresh timeout.
//
// `waitFor` ends a run in the same way, and the job resumes when a *signal* arrives: a named JSON value that a
// client sends to the job.
//
// Most of this file protects one rule: a run should not end between the start of the function of a `once` and the
// save of its result, because the function would then run twice. move.ts decides when a yield is due,
// open-calls.ts tracks the calls that must finish first, and patience.ts limits the wait for them.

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

/**
 * Thrown inside a handler to end the current run, so that the job can resume later. `save` and `once` throw it when
 * the job yields, for example because the worker shuts down. `waitFor` throws it until its signal arrives.
 *
 * It is not a failure, and uses no attempt. If you catch it, throw it again.
 */
export class JobSuspended extends KelpieError {
  override name = "JobSuspended";
  /** @internal The outcome that the worker reports to the node. */
  readonly outcome: Outcome;

  /** @internal */
  constructor(outcome: Outcome) {
    super("the attempt ends here, and the job goes on later");
    this.outcome = outcome;
  }
}

brand({ JobSuspended });

/** @internal The saved state of a job, as a node returns it. */
export interface Stored {
  /** The saved values and the values of received signals, by name. */
  saved?: Record<string, unknown>;
  /** The names in `saved` that are signals. */
  signals?: string[];
  /** The names of signals that the job has waited for, and that have no answer yet. */
  waits?: string[];
}

/** @internal A value to save: its name and its JSON text. */
export interface Write {
  name: string;
  text: string;
}

/** @internal The result of a read or a save. It is plain data, so that it can pass between threads. */
export interface SavedAnswer {
  /** Set by a successful read. */
  stored?: Stored;
  /** True if a TestKelpie stores the values instead of a node. */
  isTest?: boolean;
  /** True if the saved value differs from the previous value with that name. */
  isNew?: boolean;
  /** If the save has restarted the job's timeout: the time of the restart, by Date.now(). */
  renewedAt?: number;
  /** True if the node that gave the job to this worker is draining or stopping. */
  isNodeLeaving?: boolean;
  /** Set if the handler must stop, for example because the job was cancelled. */
  stop?: StopReason;
  /** The reason why the node rejected the call, such as a value that is too large. */
  refusal?: string;
  /** The attempt must end with this outcome. */
  suspend?: Outcome;
}

/**
 * @internal Saves a value, or reads all values if `write` is undefined. It reports errors in the answer and never
 * rejects.
 */
export type CallSaved = (job: Attempt, write: Write | undefined) => Promise<SavedAnswer>;

/** Maps each decision of `moveOf` to the outcome that the worker reports. */
const outcomes = { stay: undefined, move: released, leave: releasedAtStop };
/**
 * How many milliseconds a TestKelpie waits for a `once` that still runs after the handler has ended. A TestKelpie
 * has no timeouts, so a function that hangs would otherwise hang the test.
 */
const testPatience = 1000;
const validName = /^(?!(\.|\.\.|cluster)$)[\w.-]{1,100}$/;

/** @internal The state behind `save`, `load`, `once` and `waitFor`. An attempt creates it at the first such call. */
export class Saved {
  /**
   * The yield or signal wait that ended the attempt after it had let the unfinished calls of `once` end.
   * `Attempt.call` drops this ending if the function of such a call failed meanwhile: see `isOwnFailure`.
   */
  delayedEnding: JobSuspended | undefined;
  readonly #job: Attempt;
  /** The names that `once` has used in this attempt. A second call with a name would skip its own function. */
  readonly #onceNames = new Set<string>();
  /** The names for which `waitFor` has returned in this attempt. */
  readonly #answeredWaits = new Set<string>();
  /** The schema that `load` got for each name. `save` needs no warning about a Date that this schema restores. */
  readonly #schemas = new Map<string, Schema>();
  readonly #open: OpenCalls;
  readonly #values: SavedValues;
  readonly #patience: Patience;
  readonly #warnings: SavedWarnings;
  /** A yield that was decided before a `once`, and is postponed until the running functions have saved. */
  #dueMove: Outcome | undefined;
  /** True if the function of a `once` threw while a yield or a signal wait was postponed. */
  #hasFailedMeanwhile = false;

  constructor(job: Attempt) {
    this.#job = job;
    this.#open = new OpenCalls(job);
    this.#values = new SavedValues(job, this.#open, (write) => this.#ask(write));
    this.#patience = new Patience(this.#open, this.#values);
    this.#warnings = new SavedWarnings(job);
  }

  /**
   * Returns the saved value, or the fallback if the name has no value. For a result of `once` that could not be
   * stored it returns a placeholder, because the stored null is not the real result.
   */
  load(name: string, fallback: unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      if (schema) this.#schemas.set(name, schema);
      const text = await this.#valueOf(name);
      if (this.#values.isUnstored(name)) return this.#placeholder(name);
      return text === undefined ? fallback : decode(`the saved value ${name}`, text, schema);
    });
  }

  /**
   * Stores a value, and then ends the run with JobSuspended if a yield is due. The yield comes after the write, so
   * that the next run resumes from this value. A value that cannot be stored makes the job dead, because a retry
   * would fail in the same way.
   */
  save(name: string, value: unknown): Promise<void> {
    const job = this.#job;
    if (job.ending instanceof JobSuspended && !job.isFinishing) this.#warnings.lateSave();
    return this.#run(name, async () => {
      this.#checkMaySave(name);
      const encoded = encode(job.kind, name, value);
      if ("fault" in encoded) this.#discard(`cannot save ${name}: ${encoded.fault}`);
      await this.#inTurn(async () => {
        // A save that is sent just before half of the timeout does not restart the timeout, but its answer can
        // arrive after half. That must not cause a yield if a result exists only in this attempt's memory.
        const isEarly = this.#values.unstored.size > 0 && isHalfLeft(await job.timing());
        const { refusal, isNew } = await this.#values.write(name, encoded.text);
        if (refusal) this.#discard(refusal);
        await encoded.warnOfChanges(this.#schemas.get(name));
        const move = this.#moveOf(await job.timing(), { at: "save", isNew: isNew && !isEarly });
        if (move && !job.stopped) job.end(new JobSuspended(move));
      });
    });
  }

  /**
   * Returns the saved result for this name. If there is none, it calls `f` and saves the result, unless the job
   * must yield first. This keeps a step such as a payment from repeating when the handler starts again.
   */
  once(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    return this.#run(name, async () => {
      // The handler has ended, and a branch that it did not await calls once. The outcome is about to be sent,
      // so the result could not be saved. The error ends only that branch, and does not change the outcome.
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

  /**
   * Returns the value of the signal, or null if the wait has timed out. If the job has neither answer yet, it ends
   * the run with an outcome that delays the job until the signal or the timeout, so that the job occupies no worker
   * meanwhile. Unfinished calls of `once` may end first, unless the wait is inside one of them.
   */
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
        // The surrounding once cannot finish before this call does, so waiting for it would be a deadlock.
        this.#warnings.waitInOnce(name);
        throw this.#job.end(new JobSuspended(outcome));
      }
      return this.#open.during(this.#open.waits, { name }, () => this.#endAfterOnces(name, outcome));
    });
  }

  /**
   * Waits for the unfinished calls of `once` and `waitFor`, and for the saves in flight. The attempt calls it
   * before it reports its outcome, because a node rejects later saves and the work would then repeat.
   */
  async finish(): Promise<void> {
    await this.#values.lastCall;
    await this.#open.allEnded(this.#values.isTest && !this.#job.ending ? testPatience : undefined);
    await this.#values.lastCall; // the functions may have started further saves
  }

  /** Called when the handler returns normally. Warns if the handler has swallowed a JobSuspended. */
  noteReturn(): void {
    if (this.#job.ending instanceof JobSuspended) this.#warnings.wentOn();
  }

  /** Called when the handler is stopped. Wakes the calls that wait for a `once`, so that they notice the stop. */
  noteStop(): void {
    this.#open.wake();
  }

  /**
   * Reports whether an error that the handler threw is a real failure, which takes precedence over `delayedEnding`.
   *
   * Suppose a handler runs `once("ask", sendMail)` and `waitFor("answer", "1d")` concurrently, and `sendMail`
   * throws. The attempt must fail and be retried. Otherwise the job would wait for the answer to a mail that was
   * never sent.
   */
  isOwnFailure(error: unknown): boolean {
    if (!this.#job.ending) return true;
    return this.#hasFailedMeanwhile && error !== this.#job.ending;
  }

  /**
   * Decides what happens to a `once` that has no saved result: it either starts its function with `call`, or throws
   * JobSuspended. The function must not start if a yield is due, or if the handler has already ended
   * (`isLeftBehind`).
   *
   * Before it throws, such a `once` waits until the running functions have saved their results, so that they do not
   * run twice. But one of those functions may itself be waiting for this `once`. To avoid that deadlock, a nested
   * `once` starts at once, and a `once` that has waited for too long is treated as nested.
   */
  async #moveOrCall(name: string, isLeftBehind: boolean, call: () => Promise<unknown>): Promise<unknown> {
    const { running } = this.#open;
    for (let isOverdue = false; ;) {
      const timing = await this.#job.timing();
      this.#checkGoesOn();
      if (this.#values.unstored.size > 0) {
        // A yield would lose a result that exists only in memory. So drop a yield that was decided earlier, and
        // try to restart the timeout if less than half of it is left.
        this.#dueMove = undefined;
        if (!isHalfLeft(timing) && this.#patience.mayAskForTime(timing)) {
          await this.#values.askForTime();
          continue;
        }
      }
      const isNested = isOverdue || this.#open.isNested;
      this.#dueMove ??= this.#moveOf(timing, { at: "once", isNested });
      const runContinues = !this.#dueMove && !isLeftBehind;
      if (isNested || runContinues) return this.#start(name, timing, call);
      const [oldest] = running.keys();
      if (oldest === undefined) {
        // No function runs, so the job can yield. A handler that has ended keeps its own outcome.
        if (this.#dueMove && !isLeftBehind) this.#endDelayed(this.#dueMove);
        this.#onceNames.delete(name);
        throw new JobSuspended(released);
      }
      isOverdue = await this.#patience.endsForOnce(timing);
      if (isOverdue) this.#warnings.onceInVain(name, oldest);
    }
  }

  /**
   * Starts the function of a `once`, if the job has room for one more name. The check comes first, because a
   * function whose call cannot be recorded would run again in each attempt.
   */
  #start(name: string, { age }: Timing, call: () => Promise<unknown>): Promise<unknown> {
    const fault = this.#values.roomFault(name, "null");
    if (fault) this.#discard(`${fault}; the function of once was not called. For many items, keep a cursor with save`);
    return this.#open.run(name, age, call);
  }

  /**
   * Calls the function of a `once`, and saves its result. It returns the result as decoded from JSON, so that this
   * attempt sees the same value as later attempts. A result that could not be stored is returned as it is.
   */
  async #callAndSave(name: string, f: () => unknown, schema: Schema): Promise<unknown> {
    let result: unknown;
    try {
      result = (await this.#open.enter(f)) ?? null;
    } catch (error) {
      this.#onceNames.delete(name); // the handler may try again
      if (this.#dueMove || this.#open.waits.size > 0) this.#hasFailedMeanwhile = true;
      throw error;
    }
    // The result may contain the placeholder of an inner once. That makes this result unstorable too, but it
    // must not make the job dead, because the handler has only passed the placeholder on.
    const encoded = probing(() => encode(this.#job.kind, name, result));
    const text = await this.#inTurn(() => this.#saveResult(name, encoded, schema));
    return text === undefined ? result : decode(`the saved value ${name}`, text, schema);
  }

  /**
   * Saves the result of a `once`, and returns its JSON. If the result is not JSON or the node rejects it, it saves
   * null instead and returns undefined.
   */
  async #saveResult(name: string, encoded: Encoded, schema: Schema): Promise<string | undefined> {
    if ("fault" in encoded) return this.#saveNull(name, `cannot save ${name}: ${encoded.fault}`);
    const { refusal } = await this.#values.write(name, encoded.text);
    if (refusal) return this.#saveNull(name, refusal);
    await encoded.warnOfChanges(schema);
    return encoded.text;
  }

  /**
   * Records that the function of a `once` has run although its result cannot be stored, so that the function does
   * not run again. In a TestKelpie the job is dead instead, so that the developer notices the mistake.
   */
  async #saveNull(name: string, why: string): Promise<undefined> {
    if (this.#values.isTest) this.#discard(why);
    const { refusal } = await this.#values.writeUnstored(name);
    if (refusal) this.#discard(refusal);
    this.#warnings.notStored(name, why);
  }

  /** Returns a stand-in for a result that was not stored. Using it makes the job dead: see unstored.ts. */
  #placeholder(name: string): unknown {
    return placeholder(name, (why) => this.#discard(why));
  }

  /** Returns the outcome with which the job must yield at this call, or undefined if the job continues. */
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

  /**
   * Ends the run to wait for the signal `name`, after all calls of `once` have ended, so that their functions do
   * not run again after the signal. If `Patience` gives up on a function, it warns and ends the run anyway.
   */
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

  /** Ends the run with a yield or signal wait that was postponed, and records it as `delayedEnding`. */
  #endDelayed(outcome: Outcome): never {
    this.delayedEnding = new JobSuspended(outcome);
    throw this.#job.end(this.delayedEnding);
  }

  /**
   * Runs the work of one `load`, `save`, `once` or `waitFor`, after the checks that they share: the run must not
   * have ended already, and the name must be valid.
   */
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
        // The handler may not have awaited this call yet. The end of a run is no bug in the handler, so mark
        // the promise as handled: an unhandled rejection could end the process.
        if (error === job.ending || error === job.stopped || error instanceof JobSuspended) promise.catch(() => {});
        throw error;
      }
    };
    const promise = guarded();
    return promise;
  }

  /** Returns the JSON of a saved value, or undefined. If the name belongs to a signal, the job is dead. */
  async #valueOf(name: string): Promise<string | undefined> {
    await this.#read();
    if (this.#values.signals.has(name)) this.#discardClash(name);
    return this.#values.texts.get(name);
  }

  /** Runs `work` after all earlier reads and saves. Then it throws if the run was stopped or has ended meanwhile. */
  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = await this.#values.inTurn(work);
    this.#checkGoesOn();
    return result;
  }

  /**
   * Fetches the job's values and signals, unless this attempt has done so. If the node rejects that, the job is
   * dead.
   */
  #read(): Promise<void> {
    return this.#inTurn(async () => {
      const refusal = await this.#values.read();
      if (refusal) this.#discard(refusal);
    });
  }

  /** Sends one read or save to a node. If the answer stops the handler or ends the run, it tells the attempt. */
  async #ask(write: Write | undefined): Promise<SavedAnswer> {
    const answer = await this.#job.callSaved(write);
    if (answer.stop) this.#job.stop(answer.stop);
    if (answer.suspend) this.#job.end(new JobSuspended(answer.suspend));
    return answer;
  }

  /** Throws if the handler was stopped, or if a yield, a signal wait or a Discard has ended the run. */
  #checkGoesOn(): void {
    this.#job.check();
    this.#job.throwEnding();
  }

  /**
   * Makes the job dead if it may add jobs to its flow. Added jobs are sent only with the run that completes, so a
   * run that resumed from a saved value would skip the code that added the earlier ones.
   */
  #checkMaySave(name: string): void {
    if (!this.#job.leased.adds_to?.length) return;
    this.#discard(`cannot save ${name}: a job with adds_to would lose the jobs that it has added before`);
  }

  #discardClash(name: string): never {
    return this.#discard(`the name ${name} is used for both a value and a signal`);
  }

  /** Makes the job dead. The Discard is recorded on the attempt, so it counts even if the handler catches it. */
  #discard(why: string): never {
    throw this.#job.end(new Discard(why));
  }
}
