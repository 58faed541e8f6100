// Turns saved values and signals into JSON and back.

import { type StandardSchema, validate } from "../definition.js";
import { parseJson, toJson } from "../json.js";
import { checkValue } from "../values.js";

/** @internal */
export type Schema = StandardSchema<unknown, unknown> | undefined;

/** @internal The JSON of a value, or why it has none. */
export type Encoded = { text: string; warnOfChanges(schema: Schema): Promise<void> } | { fault: string };

/** @internal */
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

/** @internal The message of a schema may quote the value, so it is only the cause. The log does not show that. */
export async function decode(what: string, text: string, schema: Schema): Promise<unknown> {
  const value = parseJson(text);
  if (!schema) return value;
  return validate(schema, value).catch((cause: unknown) => {
    throw new TypeError(`${what} does not fit its schema; use a new name, or "kelpie dead retry --from-start"`, {
      cause,
    });
  });
}
