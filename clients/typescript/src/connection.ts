import { type Duration, millis } from "./duration.js";
import type { Connection } from "./nodes.js";

export interface ConnectionOptions {
  /** The addresses of nodes, as a list or between commas. Default: KELPIE_API, or http://127.0.0.1:9746. */
  url?: string | readonly string[] | undefined;
  /** Default: KELPIE_TOKEN. */
  token?: string | undefined;
  /** The certificate of a private CA, as PEM. It replaces the usual authorities. Default: the file KELPIE_CA. */
  ca?: string | Uint8Array | undefined;
  /** How long a node may take to answer. Default 3 s. */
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
  const pem =
    options.ca ?? (env.KELPIE_CA ? process.getBuiltinModule("node:fs").readFileSync(env.KELPIE_CA) : undefined);
  const ca = typeof pem === "object" ? new TextDecoder().decode(pem) : pem;
  if (ca !== undefined && !ca.includes("-----BEGIN"))
    throw new TypeError("ca: must be the content of a PEM file, and KELPIE_CA its name");
  const requestTimeout = millis("requestTimeout", options.requestTimeout ?? 3000);
  if (requestTimeout === 0) throw new TypeError("requestTimeout 0: must be positive");
  return { urls: [...new Set(urls.map((one) => one.replace(/(\/v1)?\/*$/, "")))], token, ca, requestTimeout };
}
