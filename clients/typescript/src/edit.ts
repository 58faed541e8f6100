// Builds the request body for `JobHandle.edit` and `JobHandle.copy`, which accept the same changes. A node does not
// know a job's schema, so a new payload is validated here. Otherwise a mistake would show only when the job runs.

import { type Definition, validate } from "./definition.js";
import { parseJson, toJson } from "./json.js";
import { checkNames } from "./options.js";
import { checkData } from "./values.js";

/** The changes for `JobHandle.edit` and `JobHandle.copy`. Fields that you omit keep their values. */
export interface JobChanges<Result = unknown> {
  /**
   * The new payload. If `kind` is a definition, its schema validates the payload. Without `kind`, the schema of the
   * handle's definition does, if there is one.
   */
  data?: unknown;
  /** The new job type, as a definition or a name. The definition's queue and options are not applied. */
  kind?: Definition<Result> | string | undefined;
  /** The new priority, from 0 to 9. Jobs with a higher priority run first. */
  priority?: number | undefined;
  /** The name of the new queue. */
  queue?: string | undefined;
  /** Aborts the call. */
  signal?: AbortSignal | undefined;
}

/** @internal Returns the request body. `definition` describes the kind that the job has after the change. */
export async function encodeChanges(changes: JobChanges, definition: Definition | undefined): Promise<string> {
  checkNames(changes, { data: true, kind: true, priority: true, queue: true, signal: true });
  const { data, kind, priority, queue } = changes;
  const fields = { set_kind: typeof kind === "object" ? kind?.kind : kind, set_priority: priority, set_queue: queue };
  if (data !== undefined) {
    const payload = parseJson(toJson(data, { bigint: true }) ?? "null");
    const warnOfChanges = checkData(definition?.kind ?? "from an edit or a copy", data);
    warnOfChanges(definition?.schema && { value: await validate(definition.schema, payload) });
  }
  // A null in set_payload would keep the old payload, so the payload null is sent as base64.
  const payload = data === null ? { set_payload_base64: btoa("null") } : { set_payload: data };
  return toJson({ ...fields, ...payload }, { bigint: true }) as string;
}
