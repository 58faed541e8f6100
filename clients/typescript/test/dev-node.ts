// A real node for a test, and other child processes.

import { type ChildProcess, spawn } from "node:child_process";
import type { TestContext } from "node:test";

const binary = process.env.KELPIE_TEST_BINARY;
export const skip = !binary && "set KELPIE_TEST_BINARY to a built kelpie";
const { NODE_TEST_CONTEXT, KELPIE_TOKEN, ...rest } = process.env;
export const cleanEnv = rest;

export function start(t: TestContext, file: string, args: string[], env?: object): ChildProcess {
  const child = spawn(file, args, { env: { ...cleanEnv, ...env }, stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => void child.kill());
  return child;
}

/** Waits until the output matches, and returns the first group. */
export function printed(child: ChildProcess, pattern: RegExp): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = "";
    child.on("error", reject).on("close", () => reject(new Error(`it has ended after this output: ${output}`)));
    child.stdout?.on("data", (chunk) => {
      output += chunk;
      const found = pattern.exec(output)?.[1];
      if (found) resolve(found);
    });
  });
}

export function startNode(t: TestContext): Promise<string> {
  return printed(start(t, binary as string, ["dev", "--http", "127.0.0.1:0"]), /(http:\/\/127\.0\.0\.1:\d+)\//);
}
