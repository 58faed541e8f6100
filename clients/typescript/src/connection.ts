// Turns the options of `new Kelpie()` and variables such as KELPIE_API into the settings with which the client
// reaches its nodes (Kelpie's servers). The settings are checked here, so that a malformed address, token or
// certificate throws when the client is created, and not at its first call.

import { authoritiesOf } from "./authorities.js";
import { type Duration, millis } from "./duration.js";
import type { Connection } from "./nodes.js";

/** How the client reaches the Kelpie servers. */
export interface ConnectionOptions {
  /**
   * The URLs of the servers, as an array or separated by commas. Default: the environment variable KELPIE_API, or
   * http://127.0.0.1:9746.
   */
  url?: string | readonly string[] | undefined;
  /** The access token. Default: the environment variable KELPIE_TOKEN. */
  token?: string | undefined;
  /**
   * The certificates of private CAs, as PEM or as the word that Kelpie prints. They replace the CAs that are
   * trusted by default. Default: the environment variable KELPIE_CA, which contains such a text or the path of a
   * file. The client reads that file again when it cannot verify a server's certificate.
   */
  ca?: string | Uint8Array | undefined;
  /** A client certificate as PEM, for a gateway that requires mutual TLS. Set `key` too. */
  cert?: string | Uint8Array | undefined;
  /** The private key of `cert` as PEM, without a passphrase. */
  key?: string | Uint8Array | undefined;
  /** A forward proxy, such as http://user:password@proxy:3128. Default: none. HTTP_PROXY is not read. */
  proxy?: string | undefined;
  /** Extra headers for each request, such as the API key of a gateway. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** How long a server may take to answer before the client tries the next server. Default 3 s. */
  requestTimeout?: Duration | undefined;
}

/** @internal Reads the options and the environment. No error quotes an address or the token: both can be secret. */
export function connectionOf(options: ConnectionOptions): Connection {
  const env = globalThis.process?.env ?? {};
  const url = options.url ?? (env.KELPIE_API || "http://127.0.0.1:9746");
  const urls = (typeof url === "string" ? url.split(",") : url).map((one) => one.trim()).filter(Boolean);
  if (urls.length === 0 || !urls.every((one) => /^https?:\/\/[^@?#]+$/i.test(one) && URL.canParse(one))) {
    throw new TypeError("url or KELPIE_API: must be addresses such as http://127.0.0.1:9746, without user or query");
  }
  const token = (options.token ?? env.KELPIE_TOKEN)?.trim();
  if (token && !/^[!-~]+$/.test(token)) throw new TypeError("token or KELPIE_TOKEN: must be one word such as klp_...");
  const authorities = authoritiesOf(options.ca, env.KELPIE_CA);
  const cert = pemOf(options.cert, "cert: must be the content of a PEM file");
  const key = pemOf(options.key, "key: must be the content of a PEM file");
  if (!cert !== !key) throw new TypeError("cert and key: give both");
  if (cert) checkPair(cert, key);
  const { proxy } = options;
  if (proxy && !isProxy(proxy)) {
    throw new TypeError("proxy: must be an address such as http://proxy:3128, with a percent-encoded password if any");
  }
  const requestTimeout = millis("requestTimeout", options.requestTimeout ?? 3000);
  if (requestTimeout === 0) throw new TypeError("requestTimeout 0: must be positive");
  const headers = headersOf(options.headers ?? {}, token);
  const nodes = [...new Set(urls.map((one) => one.replace(/(\/v1)?\/*$/, "")))];
  return { urls: nodes, headers, ...authorities, cert, key, proxy, requestTimeout };
}

function pemOf(content: string | Uint8Array | undefined, rule: string): string | undefined {
  const text = typeof content === "object" ? new TextDecoder().decode(content) : content;
  if (text !== undefined && !text.includes("-----BEGIN")) throw new TypeError(rule);
  return text;
}

function checkPair(cert: string, key: string | undefined): void {
  try {
    process.getBuiltinModule("node:tls").createSecureContext({ cert, key });
  } catch (cause) {
    throw new TypeError("cert and key: must belong together, and the key must have no passphrase", { cause });
  }
}

function isProxy(address: string): boolean {
  try {
    const { protocol, username, password } = new URL(address);
    decodeURIComponent(`${username}:${password}`);
    return protocol === "http:";
  } catch {
    return false;
  }
}

const ownHeaders = /^(accept|accept-encoding|connection|content-.*|host|idempotency-key|transfer-encoding)$/;

/** Returns the headers of all requests, with names in lower case. */
function headersOf(given: Readonly<Record<string, string>>, token: string | undefined): Record<string, string> {
  if (typeof given !== "object" || Symbol.iterator in given) throw new TypeError("headers: must be a plain object");
  const headers: Record<string, string> = { accept: "application/json" };
  if (token) headers.authorization = `Bearer ${token}`;
  for (const [spelling, value] of Object.entries(given)) {
    const name = spelling.toLowerCase();
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw new TypeError("headers: each name must be a word such as x-api-key");
    if (ownHeaders.test(name) || Object.hasOwn(headers, name)) throw new TypeError(`header ${name}: is set already`);
    if (typeof value !== "string" || !/^[ -~]*$/.test(value)) {
      throw new TypeError(`header ${name}: must be a text of printable ASCII`);
    }
    headers[name] = value;
  }
  return headers;
}
