import { existsSync } from "node:fs";
import { Worker as Thread } from "node:worker_threads";
import { parseJson } from "../json.js";
import { currentJob } from "./current.js";
import { type FromHandler, packError, type ToHandler, unpackError } from "./handler-protocol.js";
import type { Attempt, JobStopped } from "./job.js";
import { programsOfThread } from "./process-tree.js";
import { endPrograms, noteProgram } from "./programs.js";
import { handlerSource } from "./thread-source.js";
import { readStack } from "./thread-stack.js";

const endAfter = 500; // for the finally blocks of a stopped handler
const lookAfter = 50; // by then a handler that sees its stop has mostly returned
let threads = 0;

/** @internal Runs the default export of a module in threads. Each has one job at a time, and is kept for the next. */
export class HandlerThreads {
  readonly #module: string;
  readonly #keepsResult: boolean;
  readonly #idle: HandlerThread[] = [];

  constructor(module: URL, keepsResult: boolean) {
    if (module.protocol === "file:" && !existsSync(module)) throw new TypeError(`handler ${module}: no such file`);
    this.#module = module.href;
    this.#keepsResult = keepsResult;
  }

  async run(job: Attempt): Promise<unknown> {
    job.check();
    let thread = this.#idle.pop();
    while (thread?.hasEnded) thread = this.#idle.pop();
    thread ??= new HandlerThread(this.#module);
    try {
      return await thread.run(job, this.#keepsResult || job.isInFlow);
    } finally {
      if (job.stopped) await thread.end(job);
      else this.#idle.push(thread);
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#idle.splice(0).map((thread) => thread.end()));
  }
}

class HandlerThread {
  hasEnded = false;
  readonly #thread: Thread;
  readonly #name = `kelpie handler ${++threads}`;
  #task = "";
  #running: { job: Attempt; resolve(result: unknown): void; reject(error: unknown): void } | undefined;

  constructor(module: string) {
    const died = (error: unknown): void => {
      this.hasEnded = true;
      if (this.#running) endPrograms(this.#running.job);
      this.#running?.reject(error);
    };
    // The thread outlives its first job.
    this.#thread = currentJob.exit(
      () => new Thread(handlerSource, { eval: true, workerData: module, name: this.#name }),
    );
    this.#thread.on("message", (message: FromHandler) => this.#receive(message));
    this.#thread.on("error", died).on("exit", (code) => died(new Error(`its thread has ended with code ${code}`)));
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
      endPrograms(job, programsOfThread(this.#task));
      timers = [setTimeout(look, lookAfter), setTimeout(() => this.#running?.reject(job.stopped), endAfter)];
    };
    job.signal.addEventListener("abort", stop);
    this.#thread.ref();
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
      endLook?.();
    }
  }

  /** A thread inside a native call ends only after that, so the programs of its job go first. */
  async end(job?: Attempt): Promise<void> {
    const ended = this.#thread.terminate();
    if (job) endPrograms(job, programsOfThread(this.#task));
    await ended;
  }

  #send(message: ToHandler): void {
    this.#thread.postMessage(message);
  }

  #receive(message: FromHandler): void {
    if (message.type === "task") this.#task = message.task;
    if (!this.#running) return;
    const { job, resolve, reject } = this.#running;
    switch (message.type) {
      case "program":
        noteProgram(message.pid, message.running ? job : undefined);
        break;
      case "report":
        if (message.lease === job.lease) job.report(message.report);
        break;
      case "inputs":
        job.readInputs(message.request).then(
          (page) => this.#send({ type: "inputs", call: message.call, page }),
          (error) => this.#send({ type: "inputs", call: message.call, error: packError(error) }),
        );
        break;
      case "end":
        job.adopt(message.hold, message.added);
        job.place ??= message.place;
        if (message.error) reject(unpackError(message.error));
        else resolve(message.result === undefined ? undefined : parseJson(message.result));
    }
  }
}
