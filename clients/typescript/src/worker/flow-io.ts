// Connects the handler of a step to its flow (a workflow of several steps). The handler can read the results of
// earlier steps, which are fetched from a node page by page. And it can add jobs to later steps with `job.add`.
// Those jobs are only collected here, and travel with the attempt's outcome, so that a failed attempt adds nothing.

import { encodeData } from "../definition.js";
import { ApiError, BadInput, Unavailable } from "../errors.js";
import type { SentJob } from "../flow.js";
import { byteLength, parseJson } from "../json.js";
import { failed, type Nodes, Tries } from "../nodes.js";
import { Discard, Snooze } from "../outcomes.js";
import { stepLine } from "../step.js";
import type { Logger } from "./settings.js";

/** @internal */
export interface InputsPage {
  inputs: SentJob[];
  next?: string | undefined;
}

/** @internal Fetches one page of inputs. It throws a Snooze if a later try may work, and otherwise a Discard. */
export type ReadInputs = (request: { lease: string; step: string | undefined; cursor?: string }) => Promise<InputsPage>;

const inputsPause = 2000; // milliseconds until a job whose inputs could not be read runs again
const mostAdded = 10_000;
const mostAddedBytes = 1 << 20;

/** @internal Returns a ReadInputs that asks each node at most once for each page. */
export function inputsFrom(nodes: Nodes, logger: Logger): ReadInputs {
  return async (request) => {
    const call = { method: "POST", path: "/v1/lease/inputs", body: JSON.stringify(request), askAll: true, read };
    const tries = new Tries();
    try {
      const page = await nodes.round(call, tries);
      if (page === failed) throw new Unavailable(`no node is available: ${tries.describe()}`);
      return page;
    } catch (cause) {
      const { message } = cause as Error;
      if (cause instanceof BadInput || (cause instanceof ApiError && cause.type === "/problems/flow-gone")) {
        throw new Discard(`cannot read the inputs: ${message}`);
      }
      logger.warn(`a job cannot read its inputs now: ${message}`);
      throw new Snooze(inputsPause);
    }
  };
}

function read(text: string): InputsPage {
  const page = parseJson(text) as InputsPage;
  if (!Array.isArray(page?.inputs)) throw new Error("the answer has no inputs");
  return page;
}

/** @internal The jobs that one attempt adds. */
export class Added {
  readonly entries: string[] = [];
  readonly #steps: string[];
  #bytes = 0;

  constructor(steps: string[]) {
    this.#steps = steps;
  }

  /** Adds a job. It throws a Discard if a node would refuse that job. */
  add(step: string, data: unknown): void {
    try {
      if (!this.#steps.includes(step)) throw new Error("it is not in addsTo of this job's step");
      const payload = encodeData(data);
      const bytes = this.#bytes + byteLength(payload ?? "");
      if (this.entries.length === mostAdded || bytes > mostAddedBytes) {
        throw new Error("one attempt adds at most 10,000 jobs and 1 MiB");
      }
      this.#bytes = bytes;
      this.entries.push(stepLine(step, payload));
    } catch (error) {
      throw new Discard(`cannot add a job to step ${step}: ${(error as Error).message}`);
    }
  }
}
