// The record that a TestKelpie, the in-memory stand-in for a Kelpie server, keeps of each job. A test sees only the
// part `job`. The rest is what a real node would keep for itself between attempts, such as saved values. The two
// functions at the end move a job into and out of its wait for a signal (`job.waitFor`).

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
  /** The attempts of the job's last run. With the option `overlap` there are two. */
  attempts?: Attempt[];
  step?: TestStep & { name: string };
  /** Set for a job of a flow, which the real test server has started. It runs only while it has a lease. */
  inFlow?: { leased: LeasedJob; readInputs: ReadInputs; hasEnded: boolean };
  /** The outcome of the last attempt. */
  outcome?: Outcome;
  /** The fence (a number that rises with each attempt) of the attempt that may write the job's output. */
  fence?: number;
  /** The fence of the attempt that began the output. */
  firstFence?: number;
  /** The job has waited or yielded since its last write, so its next attempt appends to the output. */
  outputGoesOn?: boolean;
}

/** @internal Makes the job wait for a signal, unless the signal is already there. */
export function openWait({ job, saved }: Entry, name: string): void {
  job.state = "waiting";
  if (saved.signals.has(name)) return; // it came during the attempt
  saved.waits.add(name);
  Object.assign(job, { state: "delayed", waitsFor: name });
}

/** @internal Gives the job a signal, and wakes it if it waits for that signal. Returns the reason for a refusal. */
export function endWait({ job, saved }: Entry, name: string, text: string): string | undefined {
  const refusal = saved.signal(name, text);
  if (!refusal && job.waitsFor === name) Object.assign(job, { state: "waiting", waitsFor: undefined });
  return refusal;
}
