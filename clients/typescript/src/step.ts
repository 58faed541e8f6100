// Describes the steps of a flow (a workflow of jobs), before `Kelpie.startFlow` sends them. A node gets the whole
// flow in one request, as a *flow file* of JSON lines: one line that defines each step, and for a batch one more
// line for each payload. A Step is encoded only at the start, because the client's hooks may add metadata then.

import { encodeJob, encodePayload, type JobDefinition, type JobRequest } from "./definition.js";
import { type Hooks, metaFirst } from "./meta.js";
import { type FieldTable, type JobOptions, jobFields, mergeOptions, translate } from "./options.js";

/** The name of a step, or several. */
type Names = string | readonly string[];

/** How a step of a flow depends on other steps. */
export interface StepLinks {
  /** The names of the earlier steps that this step waits for. */
  after?: Names | undefined;
  /** Like `after`, but this step's handlers can also read the results of these steps, with `job.results`. */
  inputs?: Names | undefined;
  /**
   * How the steps in `after` and `inputs` must end for this step to run. Use "failed" for a fallback or a
   * compensation, and "ended" to run in either case. Default "completed".
   */
  when?: "completed" | "ended" | "failed" | undefined;
  /** The steps to which this step's handlers may add jobs with `job.add`: this step, or batches that wait for it. */
  addsTo?: Names | undefined;
}

/**
 * The dependencies and job options of `Step.batch`. The options for ids, deduplication and retention are excluded,
 * because the flow assigns the ids of its jobs and keeps their results.
 */
export type BatchOptions = StepLinks &
  Omit<JobOptions, "id" | "keepResult" | "retention" | `unique${string}` | "onDuplicate">;

const linkFields: FieldTable<StepLinks> = {
  after: (names) => ({ after: [names].flat() }),
  inputs: (names) => ({ inputs: [names].flat() }),
  when: (when) => ({ when }),
  addsTo: (names) => ({ adds_to: [names].flat() }),
};

/** Removes these options of a definition from a step, because the flow itself keeps the results of its jobs. */
const keptByFlow = { await: undefined, retention: undefined };

/** A step of a flow (a workflow of jobs), for `Kelpie.startFlow`. Create it with `Step.job` or `Step.batch`. */
export class Step {
  readonly #encode: (hooks: Hooks) => Promise<string>;

  private constructor(
    /** The name by which other steps refer to this step. It must be unique within the flow. */
    readonly name: string,
    encode: (hooks: Hooks) => Promise<string>,
  ) {
    this.#encode = encode;
  }

  /** Returns a step with one job, such as `Step.job("scan", scan.request({ album }))`. */
  static job(name: string, job: JobRequest, links: StepLinks = {}): Step {
    const fields = { step: name, ...translate(linkFields, links), ...keptByFlow };
    return new Step(name, (hooks) => encodeJob(hooks.apply(job), fields));
  }

  /**
   * Returns a step that fans out into one job for each payload. All its jobs have the same kind and options. Omit
   * the payloads if an earlier step adds the jobs with `job.add`.
   */
  static batch<Input>(
    name: string,
    job: JobDefinition<Input, unknown, unknown>,
    payloads?: Iterable<NoInfer<Input>>,
    options?: BatchOptions,
  ): Step;
  /** Returns a step with one job for each payload, by the name of a kind that has no definition in this program. */
  static batch(name: string, kind: string, payloads?: Iterable<unknown>, options?: BatchOptions): Step;
  static batch(
    name: string,
    job: JobDefinition<unknown> | string,
    payloads: Iterable<unknown> = [],
    { after, inputs, when, addsTo, ...own }: BatchOptions = {},
  ): Step {
    if (typeof job !== "string" && !job?.request) throw new TypeError("job: must come from defineJob, or be a kind");
    if (typeof payloads !== "object" || !payloads?.[Symbol.iterator]) throw new TypeError("payloads: must be a list");
    const { kind, options, schema } = typeof job === "string" ? { kind: job, options: {}, schema: undefined } : job;
    const links = translate(linkFields, { after, inputs, when, addsTo });
    const merged = mergeOptions(options, own);
    const fields = { step: name, kind, batch: true, ...jobFields(merged), ...links, ...keptByFlow };
    const all = [...payloads]; // copied, because an iterator can be read only once and the step may be used again
    return new Step(name, async (hooks) => {
      const { meta } = jobFields({ meta: hooks.apply({ kind, options: merged }).options?.meta });
      const lines = [metaFirst({ ...fields, meta })];
      for (const data of all) lines.push(stepLine(name, await encodePayload(kind, data, schema)));
      return lines.join("\n");
    });
  }

  /** @internal Returns the step's lines of the flow file. */
  encode(hooks: Hooks): Promise<string> {
    return this.#encode(hooks);
  }
}

/** @internal Returns the JSON of a job that joins a step. */
export function stepLine(step: string, payload: string | undefined): string {
  return `{"step":${JSON.stringify(step)}${payload === undefined ? "" : `,"payload":${payload}`}}`;
}

/** @internal */
export async function flowFile(steps: Iterable<Step>, hooks: Hooks): Promise<string> {
  const parts = new Map<string, string>();
  for (const step of steps) {
    if (typeof step?.encode !== "function") throw new TypeError("steps: each must come from Step.job or Step.batch");
    if (parts.has(step.name)) throw new TypeError(`step ${step.name}: two steps have this name`);
    parts.set(step.name, await step.encode(hooks));
  }
  if (parts.size === 0) throw new TypeError("steps: a flow needs a step");
  return [...parts.values(), ""].join("\n");
}
