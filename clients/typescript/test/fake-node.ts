import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";

/** Values in the order of their arrival, for a test to wait for. */
export class Inbox<T> {
  readonly items: T[] = [];
  readonly #takers: ((item: T) => void)[] = [];

  readonly put = (item: T): void => {
    const taker = this.#takers.shift();
    if (taker) taker(item);
    else this.items.push(item);
  };

  take(): Promise<T> {
    return this.items.length > 0 ? Promise.resolve(this.items.shift() as T) : new Promise((r) => this.#takers.push(r));
  }
}

/** A request that waits for the test to answer it. */
export class Exchange {
  constructor(
    readonly request: IncomingMessage,
    readonly text: string,
    readonly response: ServerResponse,
  ) {}

  json<T = Record<string, unknown>>(): T {
    return JSON.parse(this.text);
  }

  /** A string is sent as it is. */
  reply(status: number, body: unknown, type = "application/json"): void {
    this.response.writeHead(status, { "content-type": type, "retry-after": "0.001" });
    this.response.end(typeof body === "string" ? body : JSON.stringify(body));
  }

  refuse(status: number, name: string, more?: object): void {
    this.reply(status, { type: `/problems/${name}`, detail: `it is ${name}`, ...more }, "application/problem+json");
  }

  drop(): void {
    this.request.socket.destroy();
  }
}

/**
 * Servers whose answers a test writes, for faults at exact moments. The suite in ../conformance has the
 * real nodes. It returns their addresses.
 */
export async function serve(t: TestContext, count: number, receive: (exchange: Exchange) => void): Promise<string[]> {
  const start = async (): Promise<string> => {
    const server = createServer((request, response) => {
      text(request).then(
        (body) => receive(new Exchange(request, body, response)),
        () => response.destroy(),
      );
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  return Promise.all(Array.from({ length: count }, start));
}
