// Caches the saved values and signals of a job for one attempt, and sends its saves to a node one at a time.
//
// For example, a handler calls `save("page", 3)` without awaiting it, and then `load("page")`. The load queues
// behind the save, and returns 3. Only the first read of an attempt asks the node. Later reads use the cache.
//
// This file also writes two values of the client's own, whose names are in room.ts: the list of results that could
// not be stored, and a value that is saved only to restart the job's timeout.

import { toJson } from "../json.js";
import type { Attempt } from "./attempt.js";
import type { OpenCalls } from "./open-calls.js";
import { isCounted, roomFault, unstoredName, waitedName } from "./room.js";
import type { SavedAnswer, Write } from "./saved.js";

/** @internal Call `read`, `write` and `writeUnstored` inside `inTurn`, so that they keep their order. */
export class SavedValues {
  /** The saved values by name. They are kept as JSON, so that each `load` gets its own copy. */
  readonly texts = new Map<string, string>();
  /** The JSON of each signal by name, or undefined for a signal that the job has waited for and not received. */
  readonly signals = new Map<string, string | undefined>();
  /** The names of the calls of `once` whose results this attempt could not store. A later attempt lacks them. */
  readonly unstored = new Set<string>();
  /** True if a TestKelpie stores the values instead of a node. */
  isTest = false;
  /** True once this attempt has saved a new value of the handler. The client's own values do not count. */
  hasAdvanced = false;
  /** True if the answer to the last save said that the job's node is draining or stopping. */
  isNodeLeaving = false;
  /** Resolves when the last queued read or save has ended. It never rejects. */
  lastCall: Promise<unknown> = Promise.resolve();
  readonly #job: Attempt;
  readonly #open: OpenCalls;
  readonly #call: (write: Write | undefined) => Promise<SavedAnswer>;
  #hasRead = false;
  /** True after `askForTime`, until a value that the handler saves restarts the timeout. */
  #hasAsked = false;
  #asks = 0;

  constructor(job: Attempt, open: OpenCalls, call: (write: Write | undefined) => Promise<SavedAnswer>) {
    this.#job = job;
    this.#open = open;
    this.#call = call;
  }

  /**
   * Reports whether `askForTime` may be called. An attempt asks only once without further progress, so that a
   * handler that hangs still times out. A node never restarts the timeout of a job with one attempt.
   */
  get mayAskForTime(): boolean {
    return !this.#hasAsked && this.#job.maxAttempts !== 1;
  }

  /** Runs `work` after all work that was queued earlier, so that saves keep their order and a load sees them. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    const call = this.lastCall.then(work);
    this.lastCall = call.catch(() => {});
    return call;
  }

  /**
   * Fills the cache from the node, unless it is filled already. If the node rejects the read, it returns the
   * reason.
   */
  async read(): Promise<string | undefined> {
    if (this.#hasRead) return undefined;
    const { stored, refusal, isTest = false } = await this.#call(undefined);
    if (!stored) return refusal;
    const { saved, signals, waits } = stored;
    this.#hasRead = true;
    this.isTest = isTest;
    for (const name of waits ?? []) this.signals.set(name, undefined);
    for (const [name, value] of Object.entries(saved ?? {})) {
      (signals?.includes(name) ? this.signals : this.texts).set(name, toJson(value, { bigint: true }) as string);
    }
    return undefined;
  }

  /** Reports whether the null under this name stands for a result that this or an earlier attempt could not store. */
  isUnstored(name: string): boolean {
    if (this.texts.get(name) !== "null") return false;
    return this.unstored.has(name) || this.#listed().includes(name);
  }

  /**
   * Saves a value of the handler. It replaces an unstored result with the same name, which is how a user rescues a
   * job whose result was lost.
   */
  async write(name: string, text: string): Promise<SavedAnswer> {
    const answer = await this.#write(name, text);
    if (answer.refusal) return answer;
    this.unstored.delete(name);
    // This null is a real value, so take the name off the list of unstored results. Any other value can stay
    // on the list, because isUnstored consults the list only for a null.
    if (text === "null" && !answer.stop && !answer.suspend) await this.#unlist(name);
    return answer;
  }

  /**
   * Saves null in place of a result that cannot be stored. It first adds the name to the list of unstored results,
   * so that a crash between the two writes leaves no null that a later attempt takes for the real result.
   */
  async writeUnstored(name: string): Promise<SavedAnswer> {
    this.unstored.add(name);
    const listed = this.#listed();
    if (!listed.includes(name)) {
      // If the node rejects the list, null is still saved, because the function must not run again.
      const answer = await this.#write(unstoredName, JSON.stringify([...listed, name]));
      if (answer.suspend) return answer;
    }
    return this.#write(name, "null");
  }

  /**
   * Saves a value under `waitedName`, because a node restarts the timeout when a job saves a new value after half
   * of the timeout. It calls `inTurn` itself.
   *
   * If the job times out after such a restart, it yields and spends no attempt. A job that hangs could repeat that
   * for ever. So the value consists of the attempt number, the number of names and the number of this request: a
   * run that gets no further than the previous run saves the same value, gets no extra time, and fails.
   */
  askForTime(): Promise<void> {
    return this.inTurn(async () => {
      if (this.#hasAsked) return;
      const names = [...this.texts.keys(), ...this.signals.keys()].filter(isCounted);
      this.#asks++;
      await this.#write(waitedName, JSON.stringify([this.#job.attempt, names.length, this.#asks]));
      this.#hasAsked = true;
    });
  }

  /**
   * Returns why the job would exceed its limits with this value, or undefined if the value fits. It counts a null
   * for each running function of `once`, so that each of them can at least record that it has run.
   */
  roomFault(name: string, text: string): string | undefined {
    const reserved = [...this.#open.running.keys()].map((other) => [other, "null"] as const);
    const waits = [...this.#open.waits].map((wait) => wait.name);
    const fault = roomFault(new Map([...reserved, ...this.texts, [name, text]]), [...this.signals.keys(), ...waits]);
    return fault && `cannot save ${name}: ${fault}`;
  }

  /**
   * Sends one value to the node, and updates the cache. The node checks the job's limits, but does not know of the
   * room that is reserved for other running functions. So the limits are checked here first while any of them runs.
   */
  async #write(name: string, text: string): Promise<SavedAnswer> {
    const { running } = this.#open;
    const isRoomReserved = running.size > (running.has(name) ? 1 : 0);
    const refusal = isRoomReserved && this.roomFault(name, text);
    if (refusal) return { refusal };
    const answer = await this.#call({ name, text });
    if (answer.refusal) return answer;
    this.texts.set(name, text);
    this.isNodeLeaving = answer.isNodeLeaving === true;
    if (isCounted(name)) {
      this.hasAdvanced ||= answer.isNew === true;
      this.#hasAsked &&= answer.renewedAt === undefined;
    }
    return answer;
  }

  /** Removes a name from the saved list of unstored results, if it is on that list. */
  async #unlist(name: string): Promise<void> {
    await this.read();
    const listed = this.#listed();
    if (listed.includes(name)) await this.#write(unstoredName, JSON.stringify(listed.filter((one) => one !== name)));
  }

  /** Returns the saved list of unstored results. */
  #listed(): unknown[] {
    const names: unknown = JSON.parse(this.texts.get(unstoredName) ?? "[]");
    return Array.isArray(names) ? names : [];
  }
}
