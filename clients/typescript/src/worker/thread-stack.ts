// Reads the stack of a thread that runs. The inspector can do so in the middle of a loop, and opens no port.

import { framesOf } from "./job.js";

const request = JSON.stringify({ id: 1, method: "Runtime.evaluate", params: { expression: "new Error().stack" } });

/**
 * @internal Passes on the frames of the thread with this name, if it is inside JavaScript. The returned
 * function ends the attempt.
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
