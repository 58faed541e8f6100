import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker as Thread } from "node:worker_threads";
import type { FromThread, ThreadData, ToThread } from "./protocol.js";
import { threadSource } from "./thread-source.js";

/** The main thread's end of the thread that does the HTTP calls. */
export class Link {
  readonly #port: MessagePort;
  readonly #thread: Thread;
  readonly #receive: (message: FromThread) => void;

  constructor(data: Omit<ThreadData, "port">, receive: (message: FromThread) => void, fail: (error: Error) => void) {
    const { port1, port2: port } = new MessageChannel();
    // The loaders and agents of the application have no work in the thread.
    const { NODE_OPTIONS, ...env } = process.env;
    this.#thread = new Thread(threadSource, {
      eval: true,
      execArgv: [],
      resourceLimits: { maxYoungGenerationSizeMb: 6 }, // V8 would let it grow to 48 MB
      env,
      workerData: { ...data, port } satisfies ThreadData,
      transferList: [port],
    }).on("error", fail);
    this.#receive = receive;
    this.#port = port1.on("message", receive);
  }

  send(message: ToThread): void {
    this.#port.postMessage(message);
  }

  /** Handles the messages that have arrived while the event loop was busy. */
  catchUp(): void {
    for (let next = receiveMessageOnPort(this.#port); next; next = receiveMessageOnPort(this.#port)) {
      this.#receive(next.message);
    }
  }

  async close(): Promise<void> {
    this.#port.close();
    await this.#thread.terminate();
  }
}
