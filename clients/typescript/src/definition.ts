// A producer and a worker must agree on the name, payload and options of a job type. `defineJob` puts these into
// one definition that both import, so that the compiler can check both sides. The second half of the file validates
// a payload with the definition's schema, and encodes jobs as the JSON that nodes (Kelpie's servers) take.

import { brand } from "./brand.js";
import { parseJson, toJson } from "./json.js";
import { metaFirst } from "./meta.js";
import { checkNames, type JobOptions, jobFields, keepsResult, mergeOptions } from "./options.js";
import { checkData } from "./values.js";

/** A validation schema that implements Standard Schema, as the schemas of Zod, Valibot and ArkType do. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Validated<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The data, which is optional if its type allows undefined, and the options. */
export type Arguments<Input, Options> = undefined extends Input
  ? [data?: Input, options?: Options]
  : [data: Input, options?: Options];

/** The options that a single enqueue can override. */
export type Overrides = JobOptions;

/**
 * A job that is not enqueued yet, for `enqueueMany`, flows, schedules and `Outbox`. Create it with
 * `definition.request(data)`. For a kind without a definition, write `{ kind, data, options }`.
 */
export interface JobRequest<Result = unknown> {
  /** The name of the job type, which selects the handler. */
  readonly kind: string;
  /** The payload, which is sent as JSON. */
  readonly data?: unknown;
  /** The job's options. `request()` has merged the definition's defaults into them. */
  readonly options?: JobOptions | undefined;
  /** The definition whose schema validates `data`. `request()` sets it. */
  readonly definition?: Definition<Result> | undefined;
  /** Never set. It makes the compiler reject a definition where a request is expected. */
  readonly request?: never;
}

/** A JobDefinition with any input type. */
export interface Definition<Result = unknown, Data = unknown> {
  /** The name of the job type. */
  readonly kind: string;
  /** The default options of the jobs. */
  readonly options: JobOptions;
  /** The schema that validates the payload, if any. */
  readonly schema: StandardSchema<unknown, Data> | undefined;
  /** True if `keepResult` or `retention` makes workers store the handler's result. */
  readonly keepsResult: boolean;
  /** Carries the types for the compiler. It does not exist at run time. */
  readonly types?: (input: never) => [Data, Result];
}

/**
 * A job type ("kind") with its default options, as `defineJob` returns it. Producers enqueue an `Input`, and the
 * handler receives `Data` and returns a `Result`. `Input` and `Data` differ only if a schema transforms the
 * payload.
 */
export class JobDefinition<Input, Result = unknown, Data = Input> implements Definition<Result, Data> {
  /** Carries the types for the compiler. It does not exist at run time. */
  declare readonly types?: (input: Input) => [Data, Result];
  /** True if `keepResult` or `retention` makes workers store the handler's result. */
  readonly keepsResult: boolean;

  constructor(
    /** The name of the job type, which selects the handler. */
    readonly kind: string,
    /** The default options of the jobs. */
    readonly options: JobOptions,
    /** The schema that validates the payload, if any. */
    readonly schema: StandardSchema<unknown, Data> | undefined,
  ) {
    jobFields(options); // a mistake shows where the job is defined
    this.keepsResult = keepsResult(options);
  }

  /** Describes one job for `enqueueMany`, a flow, a schedule or an Outbox. It does not enqueue the job. */
  request(...args: Arguments<Input, Overrides>): JobRequest<Result>;
  request(data?: Input, options: JobOptions = {}): JobRequest<Result> {
    return { kind: this.kind, data, options: mergeOptions(this.options, options), definition: this };
  }
}

brand({ JobDefinition });

/**
 * Defines a job type ("kind") and its default options. Share the definition between producers and workers. The
 * `schema` supplies the type of the payload, and validates the payload at the enqueue and again in the worker.
 *
 * @example
 * ```ts
 * const greet = defineJob("greet", { schema: z.object({ name: z.string() }), maxAttempts: 5 });
 * ```
 */
export function defineJob<Input, Result = unknown, Data = Input>(
  kind: string,
  options: JobOptions & { schema: StandardSchema<Input, Data> },
): JobDefinition<Input, Result, Data>;
/**
 * Defines a job type ("kind") and its default options. Share the definition between producers and workers. The type
 * arguments are the types of the payload and of the result.
 *
 * @example
 * ```ts
 * const resize = defineJob<{ file: string }, string>("image.resize", { queue: "images", keepResult: true });
 * ```
 */
export function defineJob<Input = undefined, Result = unknown>(
  kind: string,
  options?: JobOptions,
): JobDefinition<Input, Result>;
export function defineJob(
  kind: string,
  { schema, ...options }: JobOptions & { schema?: StandardSchema } = {},
): JobDefinition<unknown> {
  if (typeof kind !== "string" || kind === "") throw new TypeError("kind: must be a text such as image.resize");
  if (schema && !schema["~standard"]) throw new TypeError("schema: must be a Standard Schema, such as one of Zod");
  return new JobDefinition(kind, options, schema);
}

/** Returns what the schema makes of a payload, or throws a TypeError that names the wrong fields. */
export async function validate<Data>(schema: StandardSchema<unknown, Data>, payload: unknown): Promise<Data> {
  let checked = await schema["~standard"].validate(payload);
  if (checked.issues && payload === undefined) checked = await schema["~standard"].validate({}); // no arguments
  return dataOf(checked);
}

/** @internal Like validate, for callers that cannot wait. */
export function validateNow(schema: StandardSchema, payload: unknown): unknown {
  const judge = (value: unknown): Validated<unknown> => {
    const checked = schema["~standard"].validate(value);
    if (!("then" in checked)) return checked;
    checked.catch(() => {}); // nobody waits for it
    throw new TypeError("the schema is asynchronous: check the data yourself, and pass { kind, data, options }");
  };
  const checked = judge(payload);
  return dataOf(checked.issues && payload === undefined ? judge({}) : checked);
}

/** @internal A payload does not fit its schema. The message may quote the payload, but `paths` only names fields. */
export class SchemaError extends TypeError {
  readonly paths: string[];

  constructor(issues: readonly Issue[]) {
    const faults = issues.map((issue) => (pathOf(issue) ? `${pathOf(issue)}: ${issue.message}` : issue.message));
    super(`the payload does not fit its schema: ${faults.join("; ")}`);
    this.paths = [...new Set(issues.map(pathOf))].filter(Boolean);
  }
}

function pathOf({ path = [] }: Issue): string {
  return path.map((step) => String(typeof step === "object" ? step.key : step)).join(".");
}

function dataOf<Data>(checked: Validated<Data>): Data {
  if (checked.issues) throw new SchemaError(checked.issues);
  return checked.value;
}

/** @internal Returns the fields of a job as the API names them, and the JSON of its payload. */
export function encodeParts(request: JobRequest): { fields: Record<string, unknown>; payload: string | undefined } {
  if (request?.request) throw new TypeError(`job ${request.kind}: call its request(data)`);
  checkNames(request, { kind: true, data: true, options: true, definition: true });
  const fields = { kind: request.kind ?? "", ...jobFields(request.options ?? {}) };
  return { fields, payload: toJson(request.data, { bigint: true }) };
}

/** @internal Returns the JSON of a job. The schema judges the payload as a worker will see it. */
export async function encodeJob(request: JobRequest, more?: Record<string, unknown>): Promise<string> {
  const { fields, payload } = encodeParts(request);
  const head = metaFirst({ ...fields, ...more });
  const schema = request.definition?.schema;
  const warnOfChanges = checkData(request.kind, request.data);
  warnOfChanges(schema && { value: await validate(schema, payload && parseJson(payload)) });
  return payload === undefined ? head : `${head.slice(0, -1)},"payload":${payload}}`;
}

/** @internal Returns the JSON of the payload of a job that a handler adds to a step. */
export function encodeData(data: unknown): string | undefined {
  const payload = stepPayload(data);
  checkData("from job.add", data)(); // the schema of its kind is not known here
  return payload;
}

/** @internal Returns the JSON of the payload of a job in a batch. */
export async function encodePayload(
  kind: string,
  data: unknown,
  schema: StandardSchema | undefined,
): Promise<string | undefined> {
  const payload = stepPayload(data);
  const warnOfChanges = checkData(kind, data);
  warnOfChanges(schema && { value: await validate(schema, payload && parseJson(payload)) });
  return payload;
}

function stepPayload(data: unknown): string | undefined {
  if ((data as JobRequest | undefined)?.definition instanceof JobDefinition) {
    throw new TypeError("pass the data, not a request: the step has the kind and the options");
  }
  return toJson(data, { bigint: true });
}
