// Two ways to send one HTTP request. Producers use fetch, which every runtime has. Workers use
// node:http, which takes a third of the CPU; so does a private CA, which fetch cannot take.

import type { ClientRequest, IncomingMessage, RequestOptions } from "node:http";
import { after } from "./duration.js";

export interface HttpRequest {
  /** The address of the node, without a slash at its end. */
  node: string;
  method: string;
  path: string;
  headers: Record<string, string>;
  body: string | undefined;
  /** Milliseconds for the whole answer. */
  timeout: number;
  signal: AbortSignal | undefined;
}

export interface HttpResponse {
  status: number;
  contentType: string;
  retryAfter: string | undefined;
  text: string;
}

export type Transport = (request: HttpRequest) => Promise<HttpResponse>;

const noAnswer = (timeout: number): Error => new Error(`no answer in ${Math.round(timeout)} ms`);

export function fetchTransport(custom?: typeof fetch): Transport {
  return async ({ node, method, path, headers, body, timeout, signal }) => {
    const stop = new AbortController();
    const abort = (): void => stop.abort(signal?.reason);
    const timer = after(timeout, () => stop.abort(noAnswer(timeout)));
    signal?.addEventListener("abort", abort);
    try {
      // Next.js would keep the answers of GET requests, and a redirect would turn a POST into one.
      const init = { method, headers, body, signal: stop.signal, redirect: "manual", cache: "no-store" } as const;
      const response = await (custom ?? fetch)(node + path, init);
      return {
        status: response.status,
        contentType: response.headers.get("content-type") ?? "",
        retryAfter: response.headers.get("retry-after") ?? undefined,
        text: await response.text(),
      };
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  };
}

/** Ends a request whose signal has aborted. */
export type HangUp = (request: ClientRequest) => void;

/** Keeps its connections. It imports nothing, so that bundlers for other runtimes accept this file. */
export function nodeTransport(ca: string | undefined, hangUp: HangUp = (request) => request.destroy()): Transport {
  const openers = new Map<string, (options: RequestOptions) => ClientRequest>();
  return ({ node, method, path, headers, body, timeout, signal }) =>
    new Promise((resolve, reject) => {
      const open = openers.get(node) ?? opener(node, ca);
      openers.set(node, open);
      const request = open({ method, path, headers });
      const abort = (): void => hangUp(request);
      const end = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      };
      const fail = (error: Error): void => {
        end();
        reject(error);
        request.destroy();
      };
      const timer = after(timeout, () => fail(noAnswer(timeout)));
      signal?.addEventListener("abort", abort);
      request.on("error", fail).on("response", (response: IncomingMessage) => {
        const chunks: Buffer[] = [];
        response.on("error", fail).on("data", (chunk: Buffer) => chunks.push(chunk));
        response.on("end", () => {
          end();
          resolve({
            status: response.statusCode ?? 0,
            contentType: response.headers["content-type"] ?? "",
            retryAfter: response.headers["retry-after"],
            text: (chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks)).toString(),
          });
        });
      });
      request.end(body);
    });
}

function opener(node: string, ca: string | undefined): (options: RequestOptions) => ClientRequest {
  const { protocol, hostname, port, pathname } = new URL(node);
  const http = protocol === "https:" ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
  const agent = new http.Agent({ keepAlive: true, ...(ca && { ca }) });
  const host = hostname.replace(/^\[|\]$/g, "");
  const base = pathname === "/" ? "" : pathname;
  return ({ method, path, headers }) => http.request({ agent, host, port, method, path: base + path, headers });
}
