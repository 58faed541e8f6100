// A program for any release finds its names and signatures in this one.

import assert from "node:assert/strict";
import { test } from "node:test";
import { breaks, listApi, readPackage, releasedLines } from "./public-api.js";

test("the API of each release stays", () => {
  assert.ok(releasedLines().includes("Kelpie class"));
  assert.deepEqual(breaks(releasedLines(), listApi(readPackage())), []);
});

const index = `export { type FlowInfo, Kelpie, define } from "./client.js";`;
const client = `
interface Options {
    /** A comment (with a bracket. */
    queue?: string | undefined;
    order?: "strict" | "loose";
}
export interface FlowInfo {
    readonly id: string;
    state: "running" | "failed";
}
export type Duration = number | string;
type Fewer = Omit<Options, "order">;
export declare class Kelpie extends Base {
    #private;
    constructor(options?: Options);
    enqueue<Result>(kind: string, delay?: Duration): Promise<Result>;
    enqueue(job: Job): void;
    close({ force }?: {
        force?: boolean;
    }): Promise<void>;
    static open(options: Fewer): Kelpie;
}
export declare function define(kind: string, run: (data: unknown) => void): {
    kind: string;
};
export declare function helper(n: number): void;
`;

function breaksOf(old: string, now: string): string[] {
  assert.equal((index + client).split(old).length, 2);
  const list = (edit: (text: string) => string) =>
    listApi(new Map(Object.entries({ kelpie: edit(index), "./client.d.ts": edit(client) })));
  return breaks(
    list(String),
    list((text) => text.replace(old, now)),
  );
}

for (const [old, now, broken] of [
  [", define }", " }", "kelpie exports define"],
  [" Kelpie,", " type Kelpie,", "kelpie exports the value Kelpie"],
  ["queue?:", "name?:", "Options.queue"],
  ["queue?:", "queue:", "Options.queue"],
  ["    order?", "    id: string;\n    order?", "Options.id"],
  [' | "loose"', "", "Options.order"],
  ["    readonly id: string;\n", "", "FlowInfo.id"],
  ["id: string", "id?: string", "FlowInfo.id"],
  ["id: string", "id: string | undefined", "FlowInfo.id"],
  ["number | string", "number", "Duration"],
  ['"order">', '"order" | "queue">', "Fewer"],
  [" extends Base", "", "Kelpie class"],
  ["constructor(options?", "constructor(options", "Kelpie.constructor"],
  ["constructor(", "private constructor(", "Kelpie.constructor"],
  ["enqueue<Result>(kind", "enqueue<Result>(name", "Kelpie.enqueue<"],
  ["enqueue<Result>", "enqueue<Result, Input>", "Kelpie.enqueue<"],
  [", delay?: Duration", "", "Kelpie.enqueue<"],
  ["Promise<Result>", "Result", "Kelpie.enqueue<"],
  ["    enqueue(job: Job): void;\n", "", "Kelpie.enqueue(job"],
  ["job: Job", "job: Job, queue: string", "Kelpie.enqueue(job"],
  ["close(", "stop(", "Kelpie.close"],
  ["force?: boolean", "now?: boolean", "Kelpie.close"],
  ["force?: boolean", "force?: boolean; wait: number", "Kelpie.close"],
  ["static open", "open", "Kelpie.static.open"],
  ["(data: unknown)", "()", "define"],
  ["    kind: string;\n}", "}", "define"],
] as const) {
  test(`a breaking change is found: ${JSON.stringify(old)} becomes ${JSON.stringify(now)}`, () => {
    const found = breaksOf(old, now);
    assert.ok(found[0]?.startsWith(broken), found.join("\n"));
  });
}

for (const [old, now] of [
  [", define }", ", define, helper }"],
  ["type FlowInfo", "FlowInfo"],
  ["    order?", "    id?: string;\n    order?"],
  ["queue?: string", "queue?: string | Queue"],
  ['"failed";', '"failed" | "paused";\n    age: number;'],
  ["number | string", "number | string | Date"],
  ['"order">', '"order" | "colour">'],
  ["#private;", "send(n: number): void;"],
  ["enqueue<Result>", "enqueue<Result, Input = unknown>"],
  ["job: Job", "job?: Job | string, queue?: string"],
  ["{ force }?: {", "{ wait, force }?: {\n        wait?: number;"],
  ["    kind: string;\n}", "    kind: string;\n    queue: string;\n}"],
  ["helper(n: number)", "other()"],
] as const) {
  test(`an addition breaks nothing: ${JSON.stringify(old)} becomes ${JSON.stringify(now)}`, () => {
    assert.deepEqual(breaksOf(old, now), []);
  });
}
