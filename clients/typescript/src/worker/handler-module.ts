// Finds the module of a handler, and starts a thread that can load it.

import { existsSync } from "node:fs";
import { Worker as Thread } from "node:worker_threads";
import { handlerSource } from "./thread-source.js";

// Node applies --import to a thread from a URL, but not to one with `eval`. The URL is short, because errors
// quote it. A bundle in the ES format needs the global require for its CommonJS dependencies.
const starter = `
import { createRequire } from "node:module";
import { compileFunction } from "node:vm";
import { workerData } from "node:worker_threads";
globalThis.require ??= createRequire(process.cwd() + "/");
compileFunction(workerData.source, ["importModule"], { filename: "kelpie-thread" })((url) => import(url));`;

// JavaScript needs no loader. Other preloaded modules must not run again for it, since one may open a port.
const plainStarter = `((importModule) => {${handlerSource}\n})((url) => import(url));`;

/** @internal As in an import of TypeScript, hash.js stands for hash.ts until that is compiled. */
export function findModule(module: URL): string {
  if (module.protocol !== "file:") return module.href;
  for (const extension of ["$&", ".$1ts", ".tsx"]) {
    const file = new URL(module);
    file.pathname = file.pathname.replace(/\.([cm]?)js$/, extension);
    if (existsSync(file)) return file.href;
  }
  throw new TypeError(`handler ${module}: no such file`);
}

/** @internal */
export function startHandlerThread(module: string, name: string): Thread {
  const isTypeScript = /\.[cm]?tsx?$/.test(new URL(module).pathname);
  if (!isTypeScript) return new Thread(plainStarter, { eval: true, name, workerData: { module } });
  const url = new URL(`data:text/javascript,${encodeURIComponent(starter)}`);
  return new Thread(url, { name, workerData: { source: handlerSource, module, isTypeScript } });
}
