// Converts saved values to JSON, and saved values and signals back from JSON.
//
// JSON changes some values. For example, after `save("since", new Date())` a `load` returns a string. The handler
// would notice that only after a restart, so the save logs a warning, unless a schema converts the string back.

import { type StandardSchema, validate } from "../definition.js";
import { parseJson, toJson } from "../json.js";
import { checkValue } from "../values.js";

/** @internal The optional schema that a handler passes to `load`, `once` or `waitFor`. */
export type Schema = StandardSchema<unknown, unknown> | undefined;

/** @internal The JSON of a value, or in `fault` the reason why the value cannot be encoded. */
export type Encoded = { text: string; warnOfChanges(schema: Schema): Promise<void> } | { fault: string };

/**
 * @internal Encodes a value, and returns a fault instead of throwing, because `save` and `once` treat a fault
 * differently. The caller runs `warnOfChanges` after the save. It warns of each part that comes back as another
 * type even with the schema.
 */
export function encode(kind: string, name: string, value: unknown): Encoded {
  try {
    const text = toJson(value, { bigint: true });
    if (text === undefined) return { fault: "undefined is not JSON" };
    const advice = `Save plain data as ${name}, or give load or once a schema that converts it back.`;
    const warn = checkValue(value, { owner: `job ${kind}`, root: "the saved value", advice });
    const warnOfChanges = async (schema: Schema): Promise<void> => {
      if (warn) warn({ value: await decode(name, text, schema).catch(() => parseJson(text)) });
    };
    return { text, warnOfChanges };
  } catch (error) {
    return { fault: error instanceof Error ? error.message : String(error) };
  }
}

/**
 * @internal Parses stored JSON, and validates it if there is a schema. The schema's error may quote the value, so
 * it becomes only the `cause` of the thrown error: the worker's log does not print the message of a cause.
 */
export async function decode(what: string, text: string, schema: Schema): Promise<unknown> {
  const value = parseJson(text);
  if (!schema) return value;
  return validate(schema, value).catch((cause: unknown) => {
    throw new TypeError(`${what} does not fit its schema; use a new name, or "kelpie dead retry --from-start"`, {
      cause,
    });
  });
}
