// Lets a handler's thread import a TypeScript module when the application runs under tsx, a TypeScript runner. tsx
// 4.21 and older register their loader only in the main thread, so the thread would not have it. This file
// recognizes tsx from the options of the process, and registers the same loader in the current thread.

import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

/** Registers the loader in this thread, if the process runs under tsx. */
export async function registerTsx(importModule: (url: string) => Promise<unknown>): Promise<void> {
  const options = [...process.execArgv, ...(process.env.NODE_OPTIONS ?? "").split(" ")];
  const ofCommand = options.find((option) => /^file:.*\/tsx\/dist\/loader\.mjs$/.test(option));
  const isImported = options.some((option) => /^(--import=)?tsx(\/esm)?$/.test(option));
  if (!ofCommand && !isImported) return;
  const commonJs = createRequire(ofCommand ?? `${process.cwd()}/`).resolve("tsx/esm/api");
  const url = pathToFileURL(commonJs.replace(/\.cjs$/, ".mjs")); // the CommonJS build cannot find its own loader
  const api = (await importModule(url.href)) as { register(): void };
  api.register();
}
