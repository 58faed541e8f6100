// A job in the memory of a TestKelpie, and its waits for signals.

import type { Attempt } from "../worker/attempt.js";
import type { ReadInputs } from "../worker/flow-io.js";
import type { LeasedJob, Outcome } from "../worker/protocol.js";
import type { RecordedJob, TestStep } from "./recorded.js";
import type { SavedMemory } from "./saved.js";

/** @internal */
export interface Entry {
  job: RecordedJob;
  /** The enqueued or edited JSON. Each attempt reads its payload anew. */
  text: string;
  traceparent: string | undefined;
  saved: SavedMemory;
  /** Of its last run. With the option overlap there are two. */
  attempts?: Attempt[];
  step?: TestStep & { name: string };
  /** Of a job that a flow on the server has started. It runs only while it has a lease. */
  inFlow?: { leased: LeasedJob; readInputs: ReadInputs; hasEnded: boolean };
  /** Of its last attempt. */
  outcome?: Outcome;
  /** Of the attempt that writes its output. */
  fence?: number;
  /** Of the attempt that began its output. */
  firstFence?: number;
  /** It has waited or yielded since its last write, so its next attempt appends to the output. */
  outputGoesOn?: boolean;
}

/** @internal */
export function openWait({ job, saved }: Entry, name: string): void {
  job.state = "waiting";
  if (saved.signals.has(name)) return; // it came during the attempt
  saved.waits.add(name);
  Object.assign(job, { state: "delayed", waitsFor: name });
}

/** @internal Returns why a node would refuse the signal. */
export function endWait({ job, saved }: Entry, name: string, text: string): string | undefined {
  const refusal = saved.signal(name, text);
  if (!refusal && job.waitsFor === name) Object.assign(job, { state: "waiting", waitsFor: undefined });
  return refusal;
}
