// A Transport is a function that sends one HTTP request to one node. nodes.ts adds retries and failover on top of
// it. This file defines the type, and implements it with `fetch`, which every runtime has. Workers use the faster
// socket-transport.ts instead. For clients that enqueue, choose-transport.ts picks one of the two.

import { after, durationWords } from "./duration.js";

/** What a connection needs besides the address of the node. Only the socket transport can use it. */
export interface Route {
  ca?: string | undefined;
  /** Where `ca` comes from, if that is a file. */
  caFile?: string | undefined;
  cert?: string | undefined;
  key?: string | undefined;
  proxy?: string | undefined;
}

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
  location: string | undefined;
  /**
   * The header Kelpie-Other-Kinds of an empty poll: the kinds of waiting jobs that the worker has not asked for. Only
   * the socket transport reads it.
   */
  otherKinds?: string;
  /** The header Kelpie-Held-By of an empty poll: what holds waiting jobs back. Only the socket transport reads it. */
  heldBy?: string;
  text: string;
}

export type Transport = (request: HttpRequest) => Promise<HttpResponse>;

/** No connection was made, so the request has certainly not taken effect. */
export class NotSent extends Error {}

export const noAnswer = (timeout: number): Error => new Error(`no answer in ${durationWords(timeout)}`);

export function fetchTransport(custom?: typeof fetch): Transport {
  return async ({ node, method, path, headers, body, timeout, signal }) => {
    const stop = new AbortController();
    const abort = (): void => stop.abort(signal?.reason);
    const timer = after(timeout, () => stop.abort(noAnswer(timeout)));
    signal?.addEventListener("abort", abort);
    try {
      // Without these options, Next.js would cache the answers to GETs, and a redirect would turn a POST into a
      // GET.
      const init = { method, headers, body, signal: stop.signal, redirect: "manual", cache: "no-store" } as const;
      const response = await (custom ?? fetch)(node + path, init);
      return {
        status: response.status,
        contentType: response.headers.get("content-type") ?? "",
        retryAfter: response.headers.get("retry-after") ?? undefined,
        location: response.headers.get("location") ?? undefined,
        text: await response.text(),
      };
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  };
}
