// Turns the rows of an outbox table into jobs of a TestKelpie.
//
// With an outbox, an application writes its jobs as rows in its own database transaction, and in production a
// node's *relay* enqueues the committed rows. This file takes the relay's place in a test. It reads through the
// application's own connection, so it also sees the rows of a transaction that the test never commits.

import { KelpieError } from "../errors.js";
import { parseJson } from "../json.js";
import { checkRow, type Outbox } from "../outbox.js";
import type { Memory } from "./memory.js";

/** Runs one statement without arguments. It returns the rows as objects, or what pg and mysql2 return. */
export type Query = (sql: string) => unknown;

interface Row {
  seq: number | bigint | string;
  uuid: string;
  kind: string;
  queue: string;
  payload: string | null;
  options: string | null;
}

/**
 * @internal Stores each row as a job, deletes the row, and returns how many rows were new. At a bad row it throws, and
 * that row and all later rows stay in the table.
 */
export async function moveRows(outbox: Outbox, query: Query, memory: Memory): Promise<number> {
  const { table, dialect } = outbox.describe();
  const columns = "seq, uuid, kind, queue, payload, options";
  const rows = rowsOf(await query(`SELECT ${columns} FROM ${table} WHERE error IS NULL ORDER BY seq`));
  // Some drivers refuse to run a statement that returns no rows through their function for queries.
  const returning = dialect === "mysql" ? "" : " RETURNING seq";
  let moved = 0;
  for (const row of rows) {
    try {
      if (memory.storeRow(row.uuid, ...jobOf(row))) moved++;
    } catch (cause) {
      throw new KelpieError(`row ${row.seq} of ${table} makes no job: ${(cause as Error).message}`, { cause });
    }
    await query(`DELETE FROM ${table} WHERE seq = ${BigInt(row.seq)}${returning}`);
  }
  return moved;
}

/** Finds the rows in what the driver has returned: an array, pg's `{ rows }`, or mysql2's `[rows, fields]`. */
function rowsOf(answer: unknown): Row[] {
  const list = (answer as { rows?: unknown } | undefined)?.rows ?? answer;
  const rows = Array.isArray(list) && Array.isArray(list[0]) ? list[0] : list;
  if (Array.isArray(rows) && rows.every((row) => row?.seq !== undefined)) return rows;
  throw new TypeError("query: must return the rows of a SELECT as objects, such as (sql) => db.prepare(sql).all()");
}

/** Returns the JSON of the job, and its trace. */
function jobOf({ uuid, kind, queue, payload, options }: Row): [text: string, traceparent: string | undefined] {
  const given = jsonOf(options || "{}");
  if (typeof given !== "object" || given === null || Array.isArray(given)) {
    throw new TypeError("options: must be NULL or a JSON object");
  }
  const { traceparent, ...rest } = given as Record<string, unknown>;
  const fields = { ...rest, kind, queue };
  checkRow(fields);
  const head = JSON.stringify({ id: uuid, ...fields });
  const field =
    payload && (jsonOf(payload) === undefined ? `"payload_base64":"${base64(payload)}"` : `"payload":${payload}`);
  return [field ? `${head.slice(0, -1)},${field}}` : head, traceparent as string | undefined];
}

function base64(text: string): string {
  return Buffer.from(text).toString("base64");
}

function jsonOf(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined;
  }
}
