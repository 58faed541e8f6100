// Starts the background thread that polls for jobs and renews their leases, and connects a worker to it.
// protocol.ts explains why that thread exists. All workers of a process share one such thread, each through its own
// message port, and the thread ends when the last worker closes.
//
// Messages do not get through while a handler blocks the main thread. For that case, this file also installs two
// global functions that the background thread can call through the inspector: `look` finds the blocking job, and
// `exit` ends the process.

import { closeSync } from "node:fs";
import { MessageChannel, type MessagePort, Worker as Thread } from "node:worker_threads";
import type { Attempt } from "./attempt.js";
import { currentJob, currentSerial, serialHook } from "./current.js";
import { framesOf } from "./job.js";
import type { FromThread, Interrupts, ThreadData, ToThread } from "./protocol.js";
import { threadSource } from "./thread-source.js";

export interface LinkEvents {
  receive(message: FromThread): void;
  /** The thread has died. */
  fail(error: Error): void;
  /** The process is about to exit, because a handler blocks the main thread. */
  exiting(blocker: Attempt | undefined): void;
}

/** The thread that all workers of the process share. */
interface Shared {
  thread: Thread;
  users: Set<LinkEvents>;
  interrupts: string;
}

let shared: Shared | undefined;

/** The main thread's end of one worker's connection to the background thread. */
export class Link {
  readonly #port: MessagePort;
  readonly #shared: Shared;
  readonly #events: LinkEvents;

  constructor(data: Omit<ThreadData, "port" | "interrupts" | "currentSerial">, events: LinkEvents) {
    const { port1, port2: port } = new MessageChannel();
    shared ??= startThread();
    shared.users.add(events);
    const { thread, interrupts } = shared;
    thread.postMessage({ ...data, port, interrupts, currentSerial } satisfies ThreadData, [port]);
    serialHook.enable();
    this.#shared = shared;
    this.#events = events;
    this.#port = port1.on("message", events.receive);
  }

  send(message: ToThread): void {
    this.#port.postMessage(message);
  }

  async close(): Promise<void> {
    const { thread, users, interrupts } = this.#shared;
    this.#port.close();
    users.delete(this.#events);
    if (users.size > 0) return;
    if (shared === this.#shared) shared = undefined;
    if (!shared) serialHook.disable();
    Reflect.deleteProperty(globalThis, Symbol.for(interrupts));
    await thread.terminate();
  }
}

function newThread(): Thread {
  // Leave out NODE_OPTIONS, because the application's loaders and agents are not needed in this thread.
  const { NODE_OPTIONS, ...env } = process.env;
  const resourceLimits = { maxYoungGenerationSizeMb: 6 }; // V8 would let it grow to 48 MB
  const options = { eval: true, resourceLimits, env };
  try {
    // The thread needs an internal class of Node to receive signals: see thread/interrupt.ts.
    return new Thread(threadSource, { ...options, execArgv: ["--expose-internals", "--no-warnings"] });
  } catch {
    return new Thread(threadSource, { ...options, execArgv: [] });
  }
}

function startThread(): Shared {
  const thread = newThread();
  const users = new Set<LinkEvents>();
  const interrupts = `kelpie.thread.${thread.threadId}`;
  thread.on("error", (error: Error) => {
    if (shared?.thread === thread) shared = undefined;
    for (const user of users) user.fail(error);
  });
  Reflect.set(globalThis, Symbol.for(interrupts), {
    look() {
      const job = currentJob.getStore();
      if (!job) return undefined;
      const place = framesOf(new Error()).replace(/^(\n.*){2}/, ""); // without this function and its caller
      job.place = place;
      return { lease: job.lease, place };
    },
    exit() {
      for (const user of users) user.exiting(currentJob.getStore());
      process.once("exit", () => closeSync(2)); // Node would add that it waits for a debugger
      process.exit(70);
    },
  } satisfies Interrupts);
  return { thread, users, interrupts };
}
