import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

// This process has no access to Node's internals, like a runtime that has dropped them.
test("a thread that cannot hear signals says so", async () => {
  // The package has the code of its threads only as text.
  const entryPoints = [fileURLToPath(new URL("../src/worker/thread/interrupt.ts", import.meta.url))];
  const { outputFiles } = buildSync({ entryPoints, bundle: true, platform: "node", format: "esm", write: false });
  const { listenForSignals } = await import(`data:text/javascript,${encodeURIComponent(outputFiles[0]?.text ?? "")}`);

  const warnings: string[] = [];
  const stop = listenForSignals(assert.fail, (text: string) => warnings.push(text));
  stop();
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /no stop signal while a handler blocks/);
});
