// Lets the background thread act while a handler blocks the main thread, where no message or signal listener runs.
//
// Node's inspector can run a function between two steps of any JavaScript, without opening a port. That is used to
// find the blocking handler, and to exit with a proper code. It does not work inside a native call such as
// execSync, so SIGKILL is the last resort. This file also lets the background thread receive SIGTERM and SIGINT
// itself.

import { constants } from "node:os";
import { killPrograms } from "../process-tree.js";
import type { Blocker, Interrupts } from "../protocol.js";
import { stopSignals } from "../signals.js";

const patience = 900;

/** Calls one of the main thread's Interrupts (see ../link.ts). `key` names their global symbol. */
function callMain(key: string, name: keyof Interrupts, answer: (value: unknown) => void): void {
  try {
    const session = new (process.getBuiltinModule("node:inspector").Session)();
    session.connectToMainThread();
    const timer = setTimeout(() => session.disconnect(), patience);
    const expression = `globalThis[Symbol.for(${JSON.stringify(key)})].${name}()`;
    session.post("Runtime.evaluate", { expression, returnByValue: true, silent: true }, (error, reply) => {
      clearTimeout(timer);
      setImmediate(() => session.disconnect());
      answer(error ? undefined : reply.result.value);
    });
  } catch {
    answer(undefined); // this Node has no inspector, or does not permit it
  }
}

export function lookAtMain(key: string, answer: (blocker: Blocker | undefined) => void): void {
  callMain(key, "look", (value) => answer(value as Blocker | undefined));
}

/** Ends the process and its programs. The exit code is 70 if the main thread can be interrupted. */
export function exitMain(key: string): void {
  killPrograms();
  callMain(key, "exit", () => {});
  setTimeout(() => process.kill(process.pid, "SIGKILL"), 2 * patience);
}

interface SignalHandle {
  onsignal(): void;
  start(signal: number): void;
  close(): void;
}

interface Internals {
  internalBinding(name: "signal_wrap"): { Signal: new () => SignalHandle };
}

/**
 * process.on gives signals only to the main thread, so this uses an internal class of Node. The
 * returned function stops listening.
 */
export function listenForSignals(listener: (signal: string) => void, warn: (text: string) => void): () => void {
  const handles: SignalHandle[] = [];
  try {
    const internals = process.getBuiltinModule("internal/test/binding") as Internals;
    for (const signal of stopSignals) {
      const handle = new (internals.internalBinding("signal_wrap").Signal)();
      handle.onsignal = () => listener(signal);
      handle.start(constants.signals[signal]);
      handles.push(handle);
    }
  } catch {
    warn(
      "this runtime delivers no stop signal while a handler blocks the event loop; " +
        "the worker then stops when the handler returns or its job times out",
    );
  }
  return () => {
    for (const handle of handles) handle.close();
  };
}
