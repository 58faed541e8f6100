// Starts a real Kelpie server, `kelpie dev`, for a TestKelpie with the option `flows`. Only a real server can
// decide which step of a flow starts when. The server exits when its stdin closes, so it never outlives the tests.

import type { ChildProcessWithoutNullStreams as Child } from "node:child_process";
import type { Socket } from "node:net";
import { socketTransport } from "../socket-transport.js";
import type { HttpRequest, HttpResponse } from "../transport.js";

// "--workers off" keeps the server's built-in sample handlers from taking jobs.
const args = "dev --json --stop-on-eof --http 127.0.0.1:0 --workers off --log-level warn".split(" ");
const longestCall = 120_000;
const keptLog = 2000;

/** @internal Returns the path of the program kelpie: from KELPIE_BINARY, the npm package, or the PATH. */
export function findBinary(): string {
  const { accessSync, constants, statSync } = process.getBuiltinModule("node:fs");
  const { delimiter, resolve } = process.getBuiltinModule("node:path");
  const isProgram = (file: string): boolean => {
    try {
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  };
  const { KELPIE_BINARY: named, PATH = "" } = process.env;
  if (named && !isProgram(named)) throw new Error(`KELPIE_BINARY ${named}: must be the path of the program kelpie`);
  const onPath = PATH.split(delimiter).map((folder) => resolve(folder, "kelpie"));
  const found = named || packagedBinary(resolve("package.json")) || onPath.find(isProgram);
  if (found) return resolve(found);
  throw new Error(
    "flows: true needs the Kelpie server: install the package @kelpiehq/server (see docs/install.md), put kelpie on the PATH, or set KELPIE_BINARY",
  );
}

function packagedBinary(from: string): string | undefined {
  const load = process.getBuiltinModule("node:module").createRequire(from);
  try {
    load.resolve("@kelpiehq/server");
  } catch {
    return undefined;
  }
  return (load("@kelpiehq/server") as { binaryPath(): string }).binaryPath();
}

/** @internal A `kelpie dev` process. The constructor starts it, and it ends with this process at the latest. */
export class Server {
  readonly #child: Child;
  readonly #api: Promise<string | undefined>;
  /** Resolves with the reason when the server has ended. */
  readonly #ended: Promise<string>;
  readonly #transport = socketTransport({});
  #hasEnded = false;
  #waits = 0;

  constructor(binary: string) {
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(KELPIE|OTEL)_/.test(name)));
    const child = process.getBuiltinModule("node:child_process").spawn(binary, args, {
      env: { ...env, KELPIE_CONFIG: "off" },
    });
    this.#child = child;
    let log = "";
    child.stderr.on("data", (chunk) => {
      log = (log + chunk).slice(-keptLog);
    });
    child.stdin.on("error", () => {}); // the server may have ended before close()
    this.#ended = new Promise<string>((resolve) => {
      child.on("error", (error) => resolve(`cannot start ${binary}: ${error.message}`));
      child.on("close", (code, signal) => resolve(`${binary} dev has ended with ${signal ?? code}: ${log.trim()}`));
    }).finally(() => {
      this.#hasEnded = true;
    });
    this.#api = new Promise((resolve) => {
      let output = "";
      child.stdout.on("data", (chunk) => {
        output += chunk;
        const api = /"api": *"([^"]+)"/.exec(output)?.[1];
        if (api) resolve(api);
      });
      void this.#ended.then(() => resolve(undefined));
    });
  }

  /** Sends a request to the server. A failure is returned as a refusal, so that the client does not keep retrying. */
  send(request: Pick<HttpRequest, "method" | "path" | "headers" | "body" | "signal">): Promise<HttpResponse> {
    return this.#keepingAlive(async () => {
      const node = await this.#api;
      if (!node || this.#hasEnded) return refusal(await this.#ended);
      return this.#transport({ ...request, node, timeout: longestCall });
    }).catch((error: Error) => {
      request.signal?.throwIfAborted();
      return refusal(`the server of the test does not answer: ${error.message}`);
    });
  }

  async close(): Promise<void> {
    this.#child.stdin.end();
    await this.#keepingAlive(() => this.#ended);
  }

  /** The server keeps this process alive only while somebody waits for it. */
  async #keepingAlive<T>(wait: () => Promise<T>): Promise<T> {
    const child = this.#child;
    const handles = [child, child.stdin, child.stdout, child.stderr] as Pick<Socket | Child, "ref" | "unref">[];
    if (this.#waits++ === 0) for (const handle of handles) handle.ref();
    try {
      return await wait();
    } finally {
      if (--this.#waits === 0) for (const handle of handles) handle.unref();
    }
  }
}

function refusal(detail: string): HttpResponse {
  const text = JSON.stringify({ type: "/problems/no-test-server", detail });
  return { status: 424, contentType: "application/problem+json", retryAfter: undefined, location: undefined, text };
}
