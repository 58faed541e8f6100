// The values and signals of a job, as one attempt reads and writes them.

import { toJson } from "../json.js";
import type { Attempt } from "./attempt.js";
import type { OpenCalls } from "./open-calls.js";
import { isCounted, roomFault, unstoredName, waitedName } from "./room.js";
import type { SavedAnswer, Write } from "./saved.js";

/** @internal Call `read` and the methods that write inside of `inTurn`. */
export class SavedValues {
  /** As JSON, so that each load gets its own copy. */
  readonly texts = new Map<string, string>();
  /** An open wait has no JSON. */
  readonly signals = new Map<string, string | undefined>();
  /** The results that only this attempt has. */
  readonly unstored = new Set<string>();
  isTest = false;
  /** The handler has saved a new value. */
  hasAdvanced = false;
  isNodeLeaving = false;
  lastCall: Promise<unknown> = Promise.resolve();
  readonly #job: Attempt;
  readonly #open: OpenCalls;
  readonly #call: (write: Write | undefined) => Promise<SavedAnswer>;
  #hasRead = false;
  #hasAsked = false; // since the last own value that got extra time
  #asks = 0;

  constructor(job: Attempt, open: OpenCalls, call: (write: Write | undefined) => Promise<SavedAnswer>) {
    this.#job = job;
    this.#open = open;
    this.#call = call;
  }

  get mayAskForTime(): boolean {
    return !this.#hasAsked && this.#job.maxAttempts !== 1;
  }

  /** One call runs at a time, so that saves keep their order and a load sees them. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    const call = this.lastCall.then(work);
    this.lastCall = call.catch(() => {});
    return call;
  }

  /** Returns why the node has refused. */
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

  isUnstored(name: string): boolean {
    return this.texts.get(name) === "null" && (this.unstored.has(name) || this.#listed().includes(name));
  }

  async write(name: string, text: string): Promise<SavedAnswer> {
    const answer = await this.#write(name, text);
    if (answer.refusal) return answer;
    this.unstored.delete(name);
    if (text === "null" && !answer.stop && !answer.suspend) await this.#unlist(name); // it stands for nothing else
    return answer;
  }

  /** Stores null in place of a result. It lists the name first, so that no attempt takes null for the result. */
  async writeUnstored(name: string): Promise<SavedAnswer> {
    this.unstored.add(name);
    const listed = this.#listed();
    if (!listed.includes(name)) {
      // Null must be stored even if the node refuses the list.
      const answer = await this.#write(unstoredName, JSON.stringify([...listed, name]));
      if (answer.suspend) return answer;
    }
    return this.#write(name, "null");
  }

  /**
   * Saves a new value, so that the node starts the timeout again. It takes its own turn.
   *
   * A timeout after that is a move. So a run that gets no further than the last one saves the same value and
   * gets no time. Otherwise a job that hangs would never fail.
   */
  askForTime(): Promise<void> {
    return this.inTurn(async () => {
      if (this.#hasAsked) return;
      const names = [...this.texts.keys(), ...this.signals.keys()].filter(isCounted);
      await this.#write(waitedName, JSON.stringify([this.#job.attempt, names.length, ++this.#asks]));
      this.#hasAsked = true;
    });
  }

  /** Each running function keeps room for null. */
  roomFault(name: string, text: string): string | undefined {
    const reserved = [...this.#open.running.keys()].map((other) => [other, "null"] as const);
    const waits = [...this.#open.waits].map((wait) => wait.name);
    const fault = roomFault(new Map([...reserved, ...this.texts, [name, text]]), [...this.signals.keys(), ...waits]);
    return fault && `cannot save ${name}: ${fault}`;
  }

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

  async #unlist(name: string): Promise<void> {
    await this.read();
    const listed = this.#listed();
    if (listed.includes(name)) await this.#write(unstoredName, JSON.stringify(listed.filter((one) => one !== name)));
  }

  #listed(): unknown[] {
    const names: unknown = JSON.parse(this.texts.get(unstoredName) ?? "[]");
    return Array.isArray(names) ? names : [];
  }
}
