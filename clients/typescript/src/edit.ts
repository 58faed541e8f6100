// The changes of an edit or a copy of a stored job.

import { type Definition, validate } from "./definition.js";
import { parseJson, toJson } from "./json.js";
import { checkNames } from "./options.js";
import { checkData } from "./values.js";

/** What is left out stays as it is. */
export interface JobChanges<Result = unknown> {
  /** The new payload. The schema of the definition checks it, if the handle or `kind` has one. */
  data?: unknown;
  /** The new kind. A definition does not change the queue or the options. */
  kind?: Definition<Result> | string | undefined;
  /** 0 to 9. */
  priority?: number | undefined;
  queue?: string | undefined;
  signal?: AbortSignal | undefined;
}

/** @internal Returns the body of the call. The definition is that of the job after the change. */
export async function encodeChanges(changes: JobChanges, definition: Definition | undefined): Promise<string> {
  checkNames(changes, { data: true, kind: true, priority: true, queue: true, signal: true });
  const { data, kind, priority, queue } = changes;
  const fields = { set_kind: typeof kind === "object" ? kind?.kind : kind, set_priority: priority, set_queue: queue };
  if (data !== undefined) {
    const payload = parseJson(toJson(data, { bigint: true }) ?? "null");
    const warnOfChanges = checkData(definition?.kind ?? "from an edit or a copy", data);
    warnOfChanges(definition?.schema && { value: await validate(definition.schema, payload) });
  }
  // In set_payload, null keeps the old one.
  const payload = data === null ? { set_payload_base64: btoa("null") } : { set_payload: data };
  return toJson({ ...fields, ...payload }, { bigint: true }) as string;
}
