// Sends HTTP/1.1 requests to the nodes over plain sockets, and keeps the connections open for the next request.
//
// A busy worker makes a call for every few jobs, and node:http would take more CPU for them than all of the
// worker's other work. So workers always use this transport, and clients that enqueue use it where they can
// (choose-transport.ts). Node's modules are loaded only when a connection is opened, so that bundlers for other
// runtimes accept the package's main entry.

import type { Socket } from "node:net";
import { renewAuthorities } from "./authorities.js";
import { dial, proxyLogin } from "./dial.js";
import { after } from "./duration.js";
import { ResponseReader } from "./response-reader.js";
import { type HttpRequest, type HttpResponse, NotSent, noAnswer, type Route, type Transport } from "./transport.js";

const longestIdle = 4000; // common servers close an idle connection after 5 s

/** The pools without TLS or proxy options. All clients share them, so even a new client reuses connections. */
const directPools = new Map<string, Pool>();

/**
 * Returns a transport for the route. With `hangUpTime`, an abort closes only the sending half of the connection, and an
 * answer that comes within so many milliseconds still counts. A worker uses that to end a poll without losing jobs that
 * are already on their way.
 */
export function socketTransport({ ca, caFile, cert, key, proxy }: Route, hangUpTime = 0): Transport {
  const pools = ca || cert || proxy ? new Map<string, Pool>() : directPools;
  const route: Route = { ca, caFile, cert, key, proxy };
  const send: Transport = (request) => {
    const pool = pools.get(request.node) ?? new Pool(new URL(request.node), route);
    pools.set(request.node, pool);
    return pool.take().send(request, hangUpTime);
  };
  if (!caFile) return send;
  // If a certificate is rejected and the CA file has changed meanwhile, try once more with the new file.
  return (request) => {
    const known = route.ca;
    return send(request).catch((error: unknown) => {
      if (!(error instanceof NotSent)) throw error;
      renewAuthorities(route, error.cause);
      if (route.ca === known || request.signal?.aborted) throw error;
      return send(request);
    });
  };
}

/** The connections to one node. */
class Pool {
  /** The idle connections, with the most recently used one last. */
  readonly idle: Connection[] = [];
  /** What stands before and after the path in each request. */
  readonly beforePath: string;
  readonly afterPath: string;
  #sweep: ReturnType<typeof setTimeout> | undefined;

  constructor(
    readonly url: URL,
    readonly route: Route,
  ) {
    const proxy = url.protocol === "http:" && route.proxy; // with TLS the proxy sees no request
    this.beforePath = (proxy ? url.origin : "") + (url.pathname === "/" ? "" : url.pathname);
    this.afterPath = ` HTTP/1.1\r\nhost: ${url.host}\r\n${proxy ? proxyLogin(proxy) : ""}`;
  }

  take(): Connection {
    this.#closeOld(); // the timer is late if the process was frozen
    return this.idle.pop() ?? new Connection(this);
  }

  keep(connection: Connection): void {
    connection.idleSince = performance.now();
    this.idle.push(connection);
    this.#sweepLater();
  }

  #sweepLater(): void {
    this.#sweep ??= after(longestIdle, () => {
      this.#sweep = undefined;
      this.#closeOld();
      if (this.idle.length > 0) this.#sweepLater();
    }).unref();
  }

  #closeOld(): void {
    const limit = performance.now() - longestIdle;
    while (this.idle[0] && this.idle[0].idleSince <= limit) this.idle[0].close(new Error("the connection was idle"));
  }
}

interface Call {
  reader: ResponseReader;
  resolve(response: HttpResponse): void;
  reject(error: Error): void;
  /** Removes its timer and its listener. */
  release(): void;
}

/** Carries one request at a time. */
class Connection {
  idleSince = 0;
  readonly #pool: Pool;
  #socket!: Socket;
  #connected = false;
  #unsent = ""; // the request that waits for the connection
  #call: Call | undefined;

  constructor(pool: Pool) {
    this.#pool = pool;
    const closed = (): void => {
      const response = this.#call?.reader.end();
      if (response) this.#endCall()?.resolve(response);
      this.close(new Error("the connection was closed"));
    };
    dial(pool.url, pool.route, {
      opened: (socket) => {
        this.#socket = socket.setNoDelay().unref(); // the timer of a call keeps the process alive
        socket.on("end", closed).on("close", closed);
        socket.on("error", (error) => this.close(error));
      },
      ready: () => {
        this.#connected = true;
        this.#socket.write(this.#unsent);
        this.#unsent = "";
      },
      read: (bytes) => this.#read(bytes),
    });
  }

  send(request: HttpRequest, hangUpTime: number): Promise<HttpResponse> {
    const { method, timeout, signal } = request;
    if (this.#connected) this.#socket.write(this.#textOf(request));
    else this.#unsent = this.#textOf(request);
    return new Promise((resolve, reject) => {
      let timer = after(timeout, () => this.close(noAnswer(timeout)));
      const abort = (): void => {
        const close = (): void => this.close(new Error("the call was aborted"));
        clearTimeout(timer);
        timer = after(hangUpTime, close);
        if (this.#connected) this.#socket.end();
        else close();
      };
      const release = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      };
      signal?.addEventListener("abort", abort);
      this.#call = { reader: new ResponseReader(method), resolve, reject, release };
    });
  }

  /** Closes the connection. A call that is under way fails with the error. */
  close(error: Error): void {
    const at = this.#pool.idle.indexOf(this);
    if (at >= 0) this.#pool.idle.splice(at, 1);
    this.#endCall()?.reject(this.#connected ? error : new NotSent(error.message, { cause: error }));
    this.#socket.destroy();
  }

  #textOf({ method, path, headers, body = "" }: HttpRequest): string {
    let head = `${method} ${this.#pool.beforePath}${path}${this.#pool.afterPath}`;
    for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
    // Some firewalls refuse a request without a User-Agent, and some refuse a GET with a Content-Length.
    if (!headers["user-agent"]) head += "user-agent: node\r\n";
    if (body || /^(POST|PUT|PATCH)$/.test(method)) head += `content-length: ${Buffer.byteLength(body)}\r\n`;
    return `${head}\r\n${body}`;
  }

  #read(bytes: Buffer): void {
    try {
      const reader = this.#call?.reader;
      if (!reader) throw new Error("an answer without a request");
      const response = reader.push(bytes);
      if (!response) return;
      this.#endCall()?.resolve(response);
      if (reader.reusable && this.#socket.writable && this.#socket.writableLength === 0) this.#pool.keep(this);
      else this.#socket.destroy();
    } catch (error) {
      this.close(error as Error);
    }
  }

  #endCall(): Call | undefined {
    const call = this.#call;
    this.#call = undefined;
    call?.release();
    return call;
  }
}
