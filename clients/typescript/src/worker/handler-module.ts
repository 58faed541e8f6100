// Starts the worker thread for a handler that is given as the URL of a module, which is how CPU-bound handlers run.
//
// The thread's own code (thread/handler.ts) is passed as a string, because an application's bundler would leave a
// separate file behind. If the handler's module is TypeScript, the thread also needs the process's loader, so it is
// started in another way than for JavaScript.

import { existsSync } from "node:fs";
import { Worker as Thread } from "node:worker_threads";
import { handlerSource } from "./thread-source.js";

// The start of a thread for TypeScript. Node applies --import, and so the loader, to a thread that starts from a
// URL, but not to a thread with `eval`. The URL contains only this short code, because errors quote it. The global
// `require` serves the CommonJS dependencies of a bundle in the ES format.
const starter = `
import { createRequire } from "node:module";
import { compileFunction } from "node:vm";
import { workerData } from "node:worker_threads";
globalThis.require ??= createRequire(process.cwd() + "/");
compileFunction(workerData.source, ["importModule"], { filename: "kelpie-thread" })((url) => import(url));`;

// The start of a thread for JavaScript, which needs no loader. It uses `eval`, so that other preloaded modules do
// not run again, since such a module may open a port.
const plainStarter = `((importModule) => {${handlerSource}\n})((url) => import(url));`;

/** @internal Returns the URL to import. As in TypeScript's imports, hash.js stands for hash.ts if only that exists. */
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
