// HTTP/1.1 on kept connections. A busy worker makes a call for every few jobs, and node:http
// would take more CPU than all its other work. This file imports nothing of Node, so that
// bundlers for other runtimes accept the main entry.

import type { Socket } from "node:net";
import { after } from "./duration.js";
import { ResponseReader } from "./response-reader.js";
import { type HttpRequest, type HttpResponse, noAnswer, type Transport } from "./transport.js";

const longestIdle = 4000; // common servers close an idle connection after 5 s

/**
 * With `hangUpTime`, an abort closes only the sending half of the connection, and an answer that comes
 * within so many milliseconds still counts.
 */
export function socketTransport(ca: string | undefined, hangUpTime = 0): Transport {
  const pools = new Map<string, Pool>();
  return (request) => {
    const pool = pools.get(request.node) ?? new Pool(new URL(request.node), ca);
    pools.set(request.node, pool);
    return pool.take().send(request, hangUpTime);
  };
}

/** The connections to one node. */
class Pool {
  readonly idle: Connection[] = [];
  /** Each read of each connection goes here, and is handled before the next one. */
  readonly buffer = Buffer.allocUnsafeSlow(64 << 10);
  readonly base: string;
  readonly host: string;

  constructor(
    readonly url: URL,
    readonly ca: string | undefined,
  ) {
    this.base = url.pathname === "/" ? "" : url.pathname;
    this.host = url.host;
  }

  take(): Connection {
    for (let kept = this.idle.pop(); kept; kept = this.idle.pop()) {
      if (performance.now() - kept.idleSince < longestIdle) return kept;
      kept.socket.destroy();
    }
    return new Connection(this);
  }
}

/** Carries one request at a time. */
class Connection {
  readonly socket: Socket;
  idleSince = 0;
  readonly #pool: Pool;
  #call: { reader: ResponseReader; end(outcome: HttpResponse | Error): void } | undefined;

  constructor(pool: Pool) {
    const net = process.getBuiltinModule("node:net");
    const secure = pool.url.protocol === "https:";
    const host = pool.url.hostname.replace(/^\[|\]$/g, "");
    const onread = { buffer: pool.buffer, callback: (length: number) => this.#read(length) };
    const options = { host, port: Number(pool.url.port || (secure ? 443 : 80)), onread };
    const names = { ca: pool.ca, servername: net.isIP(host) ? undefined : host };
    this.#pool = pool;
    this.socket = secure
      ? process.getBuiltinModule("node:tls").connect({ ...options, ...names })
      : net.connect(options);
    const closed = (): void => this.#close(this.#call?.reader.end() ?? new Error("the connection was closed"));
    this.socket.setNoDelay().unref(); // the timer of a call keeps the process alive
    this.socket.on("end", closed).on("close", closed);
    this.socket.on("error", (error) => this.#close(error));
  }

  send({ method, path, headers, body = "", timeout, signal }: HttpRequest, hangUpTime: number): Promise<HttpResponse> {
    let head = `${method} ${this.#pool.base}${path} HTTP/1.1\r\nhost: ${this.#pool.host}\r\n`;
    for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
    this.socket.write(`${head}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);
    return new Promise((resolve, reject) => {
      let timer = after(timeout, () => this.#close(noAnswer(timeout)));
      const abort = (): void => {
        this.socket.end();
        clearTimeout(timer);
        timer = after(hangUpTime, () => this.#close(new Error("the call was aborted")));
      };
      const end = (outcome: HttpResponse | Error): void => {
        this.#call = undefined;
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      };
      signal?.addEventListener("abort", abort);
      this.#call = { reader: new ResponseReader(method), end };
    });
  }

  #read(length: number): boolean {
    try {
      const call = this.#call;
      if (!call) throw new Error("an answer without a request");
      const response = call.reader.push(this.#pool.buffer.subarray(0, length));
      if (!response) return true;
      if (call.reader.reusable && this.socket.writable && this.socket.writableLength === 0) {
        this.idleSince = performance.now();
        this.#pool.idle.push(this);
        call.end(response);
      } else {
        this.#close(response);
      }
    } catch (error) {
      this.#close(error as Error);
    }
    return true;
  }

  #close(outcome: HttpResponse | Error): void {
    const at = this.#pool.idle.indexOf(this);
    if (at >= 0) this.#pool.idle.splice(at, 1);
    this.#call?.end(outcome);
    this.socket.destroy();
  }
}
