// Finds out where a handler in a worker thread hangs, so that the error of a timed-out job can show that place.
// Such a thread is busy, and answers no message. But Node's inspector can evaluate an expression in it even in the
// middle of a loop. The inspector is used within the process, and opens no port.

import { framesOf } from "./job.js";

const request = JSON.stringify({ id: 1, method: "Runtime.evaluate", params: { expression: "new Error().stack" } });

/**
 * @internal Calls `found` with the stack frames of the thread with this name, if that thread is running JavaScript.
 * Call the returned function to disconnect the inspector.
 */
export function readStack(name: string, found: (frames: string) => void): () => void {
  try {
    const session = new (process.getBuiltinModule("node:inspector").Session)();
    session.connect();
    session.on("NodeWorker.attachedToWorker", ({ params: { sessionId, workerInfo } }) => {
      if (workerInfo.title.endsWith(name))
        session.post("NodeWorker.sendMessageToWorker", { sessionId, message: request });
    });
    session.on("NodeWorker.receivedMessageFromWorker", ({ params }) => {
      const stack = JSON.parse(params.message).result?.result?.value;
      const frames = framesOf(Object.assign(new Error(), { stack })).replace(/^\n.*/, ""); // without the expression
      if (frames) found(frames);
    });
    session.post("NodeWorker.enable", { waitForDebuggerOnStart: false });
    return () => session.disconnect();
  } catch {
    return () => {}; // this Node has no inspector, or does not permit it
  }
}
