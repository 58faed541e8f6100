// Runs CPU-bound handlers in worker threads, for `worker.handle(job, new URL(...))`.
//
// On the main thread, such a handler would block all other jobs, and nothing could stop it. In its own thread it
// blocks only itself. If it ignores a timeout or a cancel for 500 ms, the thread is terminated, together with the
// programs that it has started. Schemas and middleware still run on the main thread. This file is the main thread's
// side, and thread/handler.ts is the other side.

import type { Worker as Thread } from "node:worker_threads";
import { parseJson } from "../json.js";
import { Snooze } from "../outcomes.js";
import type { Attempt } from "./attempt.js";
import { currentJob } from "./current.js";
import { Comparison, Standing } from "./failing.js";
import { findModule, startHandlerThread } from "./handler-module.js";
import { type FromHandler, packError, type ToHandler, unpackError } from "./handler-protocol.js";
import type { JobStopped } from "./job.js";
import { describe } from "./outcome.js";
import { programsOfThread } from "./process-tree.js";
import { endThreadPrograms, noteThreadPrograms } from "./programs.js";
import { JobSuspended } from "./saved.js";
import type { Logger } from "./settings.js";
import { noteTerminated } from "./sigterm.js";
import { readStack } from "./thread-stack.js";

const endAfter = 500; // milliseconds for the finally blocks of a stopped handler
// Milliseconds from the stop of a handler until its stack is read. A handler that notices its stop has usually
// returned by then.
const lookAfter = 50;
const noteEvery = 250; // how often /proc is checked for programs, because execSync announces none
let threads = 0;
const crashes = new WeakSet<object>();

/** @internal Says whether the error has ended a thread, rather than being thrown by its handler. */
export function isCrash(error: unknown): boolean {
  return crashes.has(error as object);
}

/** @internal The threads of one kind of job. Each runs one job at a time, and is kept for the next job. */
export class HandlerThreads {
  readonly #module: string;
  readonly #keepsResult: boolean;
  readonly #logger: Logger;
  readonly #busy = new Set<HandlerThread>();
  readonly #comparison = new Comparison();
  #idle: HandlerThread[] = []; // the last one gets the next job

  constructor(module: URL, keepsResult: boolean, logger: Logger) {
    this.#module = findModule(module);
    this.#keepsResult = keepsResult;
    this.#logger = logger;
  }

  async run(job: Attempt): Promise<unknown> {
    job.check();
    const thread = this.#takeIdle(job) ?? new HandlerThread(this.#module, this.#logger);
    const startedAt = performance.now();
    this.#busy.add(thread);
    try {
      const result = await thread.run(job, this.#keepsResult);
      this.#comparison.countCompletion(thread.standing, startedAt, performance.now());
      return result;
    } catch (error) {
      const isFailure = !(job.stopped || error instanceof Snooze || error instanceof JobSuspended);
      if (isFailure && thread.isUsable) this.#countFailure(thread, job);
      throw error;
    } finally {
      this.#busy.delete(thread);
      if (job.stopped || thread.isSpoiled) await thread.end();
      else if (thread.standing.row > 0) this.#idle.unshift(thread);
      else this.#idle.push(thread);
    }
  }

  /** Takes an idle thread. For a retry, it prefers a thread that has not failed this job. */
  #takeIdle({ id }: Attempt): HandlerThread | undefined {
    if (!this.#idle.every(({ isUsable }) => isUsable)) this.#idle = this.#idle.filter(({ isUsable }) => isUsable);
    const at = this.#idle.findLastIndex(({ standing }) => !standing.failed.has(id));
    return at < 0 ? this.#idle.pop() : this.#idle.splice(at, 1)[0];
  }

  #countFailure(thread: HandlerThread, { id, kind }: Attempt): void {
    const all = [...this.#idle, ...this.#busy].filter(({ isUsable }) => isUsable).map(({ standing }) => standing);
    if (!this.#comparison.countFailure(thread.standing, id, all, performance.now())) return;
    const { row } = thread.standing;
    this.#logger.error(`replacing a thread: it has failed ${row} jobs of kind ${kind} in a row, unlike the others`);
    thread.isSpoiled = true;
  }

  async close(): Promise<void> {
    await Promise.all(this.#idle.splice(0).map((thread) => thread.end()));
  }
}

/** One thread, as the main thread sees it. */
class HandlerThread {
  hasEnded = false;
  /** The thread gets no more jobs, because its module may be broken after an uncaught error or many failures. */
  isSpoiled = false;
  readonly standing = new Standing();
  readonly #thread: Thread;
  readonly #name = `kelpie handler ${++threads}`;
  readonly #programs = new Set<number>();
  #task = "";
  #running: { job: Attempt; resolve(result: unknown): void; reject(error: unknown): void } | undefined;

  constructor(module: string, logger: Logger) {
    const died = (error: unknown): void => {
      this.hasEnded = true;
      this.#task = ""; // the system may give the id of the ended thread to another thread
      this.#endPrograms();
      this.#programs.clear();
      this.#notePrograms();
      if (typeof error === "object" && error) crashes.add(error);
      this.#running?.reject(error);
    };
    // The thread outlives its first job, so it must not inherit that job's async context.
    this.#thread = currentJob.exit(() => startHandlerThread(module, this.#name));
    this.#thread.on("message", (message: FromHandler) => {
      if (message.type !== "lateError") return this.#receive(message);
      logger.error(message.text);
      this.isSpoiled = true;
      if (!this.#running) void this.end();
    });
    this.#thread.on("error", (error) => {
      if (!this.#running) logger.error(`the thread of ${module} has failed between jobs: ${describe(error)}`);
      died(error);
    });
    this.#thread.on("exit", (code) => died(new Error(`its thread has ended with code ${code}`)));
  }

  get isUsable(): boolean {
    return !this.hasEnded && !this.isSpoiled;
  }

  async run(job: Attempt, keepsResult: boolean): Promise<unknown> {
    let timers: NodeJS.Timeout[] = [];
    let endLook: (() => void) | undefined;
    const look = (): void => {
      endLook = readStack(this.#name, (frames) => {
        job.place ??= frames;
      });
    };
    const stop = (): void => {
      this.#send({ type: "stop", reason: (job.stopped as JobStopped).reason });
      this.#endPrograms();
      timers = [setTimeout(look, lookAfter), setTimeout(() => this.#running?.reject(job.stopped), endAfter)];
    };
    job.signal.addEventListener("abort", stop);
    this.#thread.ref();
    const noting = setInterval(() => this.#notePrograms(), noteEvery);
    try {
      return await new Promise((resolve, reject) => {
        this.#running = { job, resolve, reject };
        this.#send({ type: "run", job: { ...job.leased, payload: job.data }, keepsResult });
      });
    } finally {
      this.#running = undefined;
      this.#thread.unref();
      job.signal.removeEventListener("abort", stop);
      timers.forEach(clearTimeout);
      clearInterval(noting);
      noteThreadPrograms(this, [...this.#programs]);
      endLook?.();
    }
  }

  /**
   * Terminates the thread. Its programs are ended too, because a thread inside execSync ends only when that returns.
   */
  async end(): Promise<void> {
    const ended = this.#thread.terminate();
    this.#endPrograms();
    await ended;
  }

  #notePrograms(): void {
    noteThreadPrograms(this, [...this.#programs, ...programsOfThread(this.#task)]);
  }

  /** Ends all child processes of the thread, including the processes that its earlier jobs have started. */
  #endPrograms(): void {
    this.#notePrograms();
    endThreadPrograms(this);
  }

  #send(message: ToHandler): void {
    this.#thread.postMessage(message);
  }

  #receive(message: FromHandler): void {
    if (message.type === "task") this.#task = message.task;
    if (message.type === "program") {
      if (message.running) this.#programs.add(message.pid);
      else this.#programs.delete(message.pid);
      this.#notePrograms();
    }
    if (!this.#running) return;
    const { job, resolve, reject } = this.#running;
    switch (message.type) {
      case "report":
        if (message.lease === job.lease) job.report(message.report);
        break;
      case "output":
        if (message.lease === job.lease) job.write(message.text);
        break;
      case "inputs":
        job.readInputs(message.request).then(
          (value) => this.#send({ type: "answer", call: message.call, value }),
          (error) => this.#send({ type: "answer", call: message.call, error: packError(error) }),
        );
        break;
      case "saved":
        void job.callSaved(message.write).then((value) => this.#send({ type: "answer", call: message.call, value }));
        break;
      case "timing":
        void job.timing().then((value) => this.#send({ type: "answer", call: message.call, value }));
        break;
      case "terminated":
        noteTerminated(job);
        break;
      case "warning":
        job.warn(message.warning);
        break;
      case "end":
        job.adopt(message.hold, message.added);
        job.place ??= message.place;
        if (message.error && message.isEnding) reject(job.end(unpackError(message.error)));
        else if (message.error) reject(unpackError(message.error));
        else resolve(message.result === undefined ? undefined : parseJson(message.result));
    }
  }
}
