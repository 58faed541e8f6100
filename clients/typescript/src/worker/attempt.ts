// The `job` object that a handler receives, which also contains the worker's state of that attempt.
//
// A handler must not be able to swallow the end of its run. For example, `job.save` throws JobSuspended when the
// job *yields* (ends its run early, to resume from its saved values). If the handler catches that error and
// returns, the job must not complete. So `end` records the error, and `call` throws it again after the handler.

import { setMaxListeners } from "node:events";
import timers from "node:timers";
import type { StandardSchema } from "../definition.js";
import { type Duration, millis, sleep } from "../duration.js";
import { type FlowJob, flowJobOf } from "../flow.js";
import type { Meta } from "../meta.js";
import { Discard } from "../outcomes.js";
import { Added, type ReadInputs } from "./flow-io.js";
import { framesOf, type Job, JobStopped, type StopReason } from "./job.js";
import type { JobList } from "./many.js";
import type { Timing } from "./move.js";
import { type LeasedJob, type Report, timeoutOf } from "./protocol.js";
import { type CallSaved, Saved, type SavedAnswer, type Write } from "./saved.js";

/**
 * @internal The operations through which an attempt reaches its stored job. A worker, a thread and a TestKelpie
 * each supply them.
 */
export interface JobIo {
  report(job: Attempt, report: Report): void;
  /** `finish` resolves when the rest of the text has arrived, or is given up. */
  output: { write(job: Attempt, text: string): void; finish(job: Attempt): Promise<void> | undefined };
  readInputs: ReadInputs;
  callSaved: CallSaved;
  timing(job: Attempt): Promise<Timing>;
  warn(job: Attempt, warning: Warning): void;
}

/** @internal */
export interface Warning {
  /** The worker's log leaves out the repeats of a topic. */
  topic: string;
  text: string;
}

const { setTimeout, clearTimeout } = timers; // before a user's test installs fake timers
const longestText = 1024; // the longest log line or progress text that a node keeps
const longestHold = 86_400_000;

/**
 * @internal Implements Job. It creates its signal and its dates only on demand, because most handlers use neither.
 */
export class Attempt implements Job {
  readonly id: string;
  readonly queue: string;
  readonly kind: string;
  readonly group: string | undefined;
  readonly order: Job["order"];
  readonly flow: string | undefined;
  readonly step: string | undefined;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly fence: number;
  readonly suspect: boolean;
  readonly traceparent: string | undefined;
  /** Where the handler was when it had to stop, as frames of a stack. */
  place: string | undefined;
  /** The number that identifies the attempt in the messages between a worker's threads. */
  serial = 0;
  /** True once the attempt has sent progress or a log line. */
  hasReported = false;
  hasWritten = false;
  /** True once the handler has returned. */
  hasReturned = false;
  /** True if the job's code has left an error uncaught while the handler ran. */
  hasUncaught = false;
  /** The queues whose jobs compete with this job for the same slots. */
  sharesSlotsWith: readonly string[] = [];
  /** True when the outcome is about to be sent, so that a new `once` could not save its result. */
  isFinishing = false;
  /** True if the handler was stopped because of the job's timeout. */
  hasTimedOut = false;
  /** The list in which the job waits for its call, if its handler takes many jobs. */
  list: JobList | undefined;
  /** The number of saves that the attempt has sent. */
  saves = 0;
  readonly #startedAt = Date.now();
  readonly #leased: LeasedJob;
  readonly #io: JobIo;
  #renewedAt: number | undefined;
  #saved: Saved | undefined;
  #ending: Error | undefined;
  #added: Added | undefined;
  #data: unknown; // private, so that a logged job shows no payload
  #stopped: JobStopped | undefined;
  #abort: AbortController | undefined;
  #abortWaits: AbortController | undefined;
  #checked = false; // check() has thrown
  #hold = 0;

  constructor(leased: LeasedJob, io: JobIo) {
    this.id = leased.id;
    this.queue = leased.queue;
    this.kind = leased.kind;
    this.group = leased.group;
    this.order = leased.order;
    this.flow = leased.flow;
    this.step = leased.step;
    this.attempt = leased.attempt;
    this.maxAttempts = leased.max_attempts;
    this.fence = leased.fence;
    this.suspect = leased.suspect === true;
    this.traceparent = leased.traceparent;
    this.#leased = leased;
    this.#io = io;
    this.#data = leased.payload;
  }

  get data(): unknown {
    return this.#data;
  }

  set data(data: unknown) {
    this.#data = data;
  }

  get meta(): Meta {
    return this.#leased.meta ?? {};
  }

  get leased(): LeasedJob {
    return this.#leased;
  }

  get lease(): string {
    return this.#leased.lease;
  }

  /** How long the job's group must pause after this attempt, in whole milliseconds. */
  get hold(): number {
    return this.#hold;
  }

  /** The JSON of each job that the handler has added to its flow. */
  get added(): string[] | undefined {
    return this.#added?.entries;
  }

  /** True if the job belongs to a flow, which keeps the result of each of its jobs. */
  get isInFlow(): boolean {
    return this.flow !== undefined;
  }

  get hasBinaryPayload(): boolean {
    return this.#leased.payload === undefined && Boolean(this.#leased.payload_base64);
  }

  get dueAt(): Date {
    return new Date(this.#leased.due_at);
  }

  get deadline(): Date {
    return new Date((this.#renewedAt ?? this.#startedAt) + timeoutOf(this.#leased));
  }

  /**
   * Reports whether the attempt's timeout has passed. The node watches the timeout too, but then reports only that
   * the lease is lost, so the worker needs this to tell a timeout from other causes.
   */
  get isOver(): boolean {
    return (this.#renewedAt ? this.deadline.getTime() : Date.parse(this.#leased.deadline)) <= Date.now();
  }

  /** The attempt's age, its timeout, and the age at which a save restarted that timeout: see Timing. */
  get times(): Pick<Timing, "age" | "timeout" | "renewedAt"> {
    const renewedAt = (this.#renewedAt ?? this.#startedAt) - this.#startedAt;
    return { age: Date.now() - this.#startedAt, timeout: timeoutOf(this.#leased), renewedAt };
  }

  /** The error that `end` has recorded, if any. */
  get ending(): Error | undefined {
    return this.#ending;
  }

  get stopped(): JobStopped | undefined {
    return this.#stopped;
  }

  /** True if the handler was stopped and could notice that, so it may have returned before its work was done. */
  get knowsStop(): boolean {
    return this.#stopped !== undefined && (this.#abort !== undefined || this.#checked);
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#stopped) this.#abort.abort(this.#stopped);
    return this.#abort.signal;
  }

  /** Ends the waits for other jobs. Unlike `signal`, its use does not mean that the handler knows of a stop. */
  get waitSignal(): AbortSignal {
    this.#abortWaits ??= new AbortController();
    setMaxListeners(0, this.#abortWaits.signal);
    if (this.#stopped) this.#abortWaits.abort(this.#stopped);
    return this.#abortWaits.signal;
  }

  progress(percent: number, text = ""): void {
    if (!this.list) this.check(); // one cancelled job must not fail a call of many
    if (typeof percent !== "number") throw new TypeError("percent: must be a number from 0 to 100");
    const progress = { percent: Math.min(Math.max(percent || 0, 0), 100), text: String(text).slice(0, longestText) };
    this.report({ progress });
  }

  log(line: string): void {
    this.report({ log: String(line).slice(0, longestText) });
  }

  write(text: string): void {
    this.hasWritten = true;
    this.#io.output.write(this, String(text));
  }

  finishOutput(): Promise<void> | undefined {
    return this.#io.output.finish(this);
  }

  report(report: Report): void {
    this.hasReported = true;
    this.#io.report(this, report);
  }

  readInputs(request: Parameters<ReadInputs>[0]): ReturnType<ReadInputs> {
    return this.#io.readInputs(request);
  }

  /** Reads or saves values, and moves `deadline` forward if the save has restarted the timeout. */
  async callSaved(write: Write | undefined): Promise<SavedAnswer> {
    const answer = await this.#io.callSaved(this, write);
    this.#renewedAt = answer.renewedAt ?? this.#renewedAt;
    return answer;
  }

  /** Sets a timer on the clock of `timing`, and returns the function that clears it. */
  after(ms: number, f: () => void): () => void {
    const timer = setTimeout(f, ms);
    return () => clearTimeout(timer);
  }

  timing(): Promise<Timing> {
    return this.#io.timing(this);
  }

  warn(warning: Warning): void {
    this.#io.warn(this, warning);
  }

  uses(io: JobIo): boolean {
    return io === this.#io;
  }

  /**
   * Records the error with which the attempt ends, whatever the handler catches or returns afterwards. Only the
   * first error counts, and that error is returned.
   */
  end(error: Error): Error {
    this.#ending ??= error;
    return this.#ending;
  }

  /**
   * Runs a handler, and then waits for its unfinished saves and calls of `once`. If `end` has recorded an error, it
   * throws that error in place of the handler's outcome. The exception is a postponed yield or signal wait during
   * which a `once` failed: then the handler's error counts, so that the job is retried (see `Saved.isOwnFailure`).
   */
  async call(handler: (data: never, job: Job<never>) => unknown): Promise<unknown> {
    this.throwEnding(); // a middleware may call the handler again after the run has ended
    let hasFailed = false;
    try {
      const result = await handler(this.#data as never, this as Job as Job<never>);
      this.#saved?.noteReturn();
      return result;
    } catch (error) {
      hasFailed = this.#saved?.isOwnFailure(error) === true;
      throw error;
    } finally {
      const finished = this.finish();
      if (finished) await finished;
      if (hasFailed && this.#ending === this.#saved?.delayedEnding) this.#ending = undefined;
      this.throwEnding();
    }
  }

  /**
   * Waits for the unfinished calls of `save` and `once`, and keeps the function of a new outer `once` from
   * starting.
   */
  finish(): Promise<void> | undefined {
    this.isFinishing = true;
    return this.#saved?.finish();
  }

  throwEnding(): void {
    if (this.#ending) throw this.#ending;
  }

  save(name: string, value: unknown): Promise<void> {
    return this.#openSaved().save(name, value);
  }

  load<Value>(name: string, fallback?: Value, schema?: StandardSchema<unknown, Value>): Promise<Value> {
    return this.#openSaved().load(name, fallback, schema) as Promise<Value>;
  }

  once<Value>(name: string, f: () => Value | Promise<Value>, schema?: StandardSchema<unknown, Value>): Promise<Value> {
    return this.#openSaved().once(name, f, schema) as Promise<Value>;
  }

  waitFor<Value>(name: string, timeout: Duration, schema?: StandardSchema<unknown, Value>): Promise<Value | null> {
    return this.#openSaved().waitFor(name, timeout, schema) as Promise<Value | null>;
  }

  /** Returns the attempt's saved values, which are set up at their first use. It throws in a handler of many jobs. */
  #openSaved(): Saved {
    if (this.list) {
      throw new TypeError(
        "a handler of many jobs cannot use save, load, once or waitFor: they move or suspend one job, but its call is shared with others",
      );
    }
    this.#saved ??= new Saved(this);
    return this.#saved;
  }

  /** Takes over the group's pause and the added jobs from the copy of this job that a handler's thread has used. */
  adopt(hold: number, added: string[] = []): void {
    this.#hold = Math.max(this.#hold, hold);
    this.#added ??= new Added(this.#leased.adds_to ?? []);
    this.#added.entries.push(...added);
  }

  holdGroup(duration: Duration): void {
    const ms = Math.ceil(Math.min(millis("duration", duration), longestHold));
    if (this.group) this.#hold = Math.max(this.#hold, ms);
  }

  async *inputs<Result>(step?: string): AsyncGenerator<FlowJob<Result>, void> {
    if (!this.#leased.inputs) throw new Discard("the job has no inputs: it must be in a step with inputs");
    let cursor: string | undefined;
    do {
      this.check();
      const page = await this.readInputs({ lease: this.lease, step, cursor });
      yield* page.inputs.map(flowJobOf<Result>);
      cursor = page.next;
    } while (cursor);
  }

  async *results<Result>(step: string): AsyncGenerator<Result, void> {
    for await (const { state, result } of this.inputs(step)) if (state === "completed") yield result as Result;
  }

  async result<Result>(step: string): Promise<Result> {
    const all: Result[] = [];
    for await (const result of this.results<Result>(step)) {
      if (all.push(result) > 1) throw new Discard(`step ${step} has more than one completed job`);
    }
    if (all.length === 0) throw new Discard(`step ${step} has no completed job`);
    return all[0] as Result;
  }

  add(step: string, data?: unknown): void {
    this.#added ??= new Added(this.#leased.adds_to ?? []);
    this.#added.add(step, data);
  }

  sleep(duration: Duration): Promise<void> {
    return this.#sleep(millis("duration", duration));
  }

  async #sleep(ms: number): Promise<void> {
    try {
      await sleep(ms, this.signal);
    } catch {
      this.check(); // here the stack has the functions that await this one
    }
  }

  check(): void {
    if (!this.#stopped) return;
    this.#checked = true;
    this.place ??= framesOf(new Error());
    throw this.#stopped;
  }

  stop(reason: StopReason): void {
    this.#stopped ??= new JobStopped(reason);
    this.#abort?.abort(this.#stopped);
    this.#abortWaits?.abort(this.#stopped);
    this.#saved?.noteStop();
    this.list?.noteStop(this);
  }
}
