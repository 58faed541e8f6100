import assert from "node:assert/strict";
import { test } from "node:test";
import { listenForSignals } from "../dist/worker/thread/interrupt.js";

// This process has no access to Node's internals, like a runtime that has dropped them.
test("a thread that cannot hear signals says so", () => {
  const warnings: string[] = [];
  const stop = listenForSignals(assert.fail, (text) => warnings.push(text));
  stop();
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /no stop signal while a handler blocks/);
});
