// Lets an application enqueue a job only if its own database transaction commits. A normal enqueue cannot be rolled
// back, and an enqueue after the commit is lost in a crash. So the application inserts the job as a row of an
// outbox table, and the *relay* in a node enqueues the committed rows. This file checks the job and builds that
// INSERT.

import { encodeParts, type JobRequest, validateNow } from "./definition.js";
import { millis } from "./duration.js";
import { byteLength, parseJson } from "./json.js";
import { type EnqueueHook, Hooks, type Meta, metaFault } from "./meta.js";
import { checkNames } from "./options.js";
import { handlerTrace, traceHeader } from "./trace.js";
import { checkData } from "./values.js";

/** The options of `new Outbox()`. */
export interface OutboxOptions {
  /** The name of the outbox table, or "schema.name". Default "kelpie_outbox". */
  table?: string | undefined;
  /** The parameter style of your driver. Default "$1" for PostgreSQL, and "?" otherwise. Knex always needs "?". */
  placeholder?: "?" | "$1" | undefined;
  /**
   * Returns the caller's W3C trace context, which the jobs continue. By default, a call from inside a handler uses
   * the trace context of the running job.
   */
  traceparent?: (() => string | undefined) | undefined;
}

/** An INSERT statement with its parameters, for a call such as `connection.query(sql, args)`. */
export interface Statement {
  /** The SQL text, with placeholders. */
  sql: string;
  /** The values of the placeholders. */
  args: (string | null)[];
  /** The pieces of SQL between the placeholders, for a template tag such as Drizzle's: `sql(strings, ...args)`. */
  strings: TemplateStringsArray;
  /** The ids that the jobs will have, in order. If a job is dropped as a `unique` duplicate, its id is never used. */
  ids: string[];
}

const mostJobs = 1000;
const largestPayload = 1 << 20;

/**
 * A transactional outbox: it lets you enqueue jobs as part of your own database transaction. The class only builds
 * an INSERT, which you execute, so it needs no Kelpie server and no database driver. After the commit, a server
 * that is set up to read the table turns the rows into jobs.
 *
 * @example
 * ```ts
 * const outbox = new Outbox("postgres");
 * const { sql, args } = outbox.insert(welcome.request({ email: "ada@example.org" }));
 * await transaction.query(sql, args);
 * ```
 */
export class Outbox {
  readonly #hooks = new Hooks();
  readonly #table: string;
  readonly #numbered: boolean;
  readonly #dialect: string;
  readonly #traceparent: OutboxOptions["traceparent"];

  /** Creates an outbox for a SQL dialect. Use "mysql" for MariaDB. */
  constructor(dialect: "postgres" | "mysql" | "sqlite", options: OutboxOptions = {}) {
    checkNames(options, { table: true, placeholder: true, traceparent: true });
    const { table = "kelpie_outbox", placeholder = dialect === "postgres" ? "$1" : "?" } = options;
    if (placeholder !== "?" && placeholder !== "$1") throw new TypeError(`placeholder ${placeholder}: must be ? or $1`);
    if (!["postgres", "mysql", "sqlite"].includes(dialect)) {
      throw new TypeError(`dialect ${dialect}: must be postgres, mysql or sqlite`);
    }
    if (!/^([a-z_]\w{0,62}\.)?[a-z_]\w{0,62}$/i.test(table)) {
      const rule = "must be name or schema.name, each 1 to 63 of A-Z a-z 0-9 _ and no digit first";
      throw new TypeError(`table ${JSON.stringify(table)}: ${rule}`);
    }
    this.#table = table.replace(/\w+/g, dialect === "mysql" ? "`$&`" : '"$&"');
    this.#numbered = placeholder === "$1";
    this.#dialect = dialect;
    this.#traceparent = options.traceparent;
  }

  /** Adds a hook that can set the metadata of each inserted job. The hooks of a Kelpie client do not run here. */
  onEnqueue(hook: EnqueueHook): this {
    this.#hooks.add(hook);
    return this;
  }

  /**
   * Builds the INSERT for one job from `definition.request(data)`, or for up to 1,000 jobs. Execute the statement
   * once, inside your transaction.
   * @throws TypeError if a job is invalid, or if its schema is asynchronous
   */
  insert(jobs: JobRequest | Iterable<JobRequest>, options: { traceparent?: string | undefined } = {}): Statement {
    checkNames(options, { traceparent: true });
    const requests = Symbol.iterator in jobs ? [...jobs] : [jobs];
    if (requests.length < 1 || requests.length > mostJobs) {
      throw new TypeError(`${requests.length} jobs: one statement takes 1 to ${mostJobs}`);
    }
    const trace = traceHeader(options.traceparent ?? this.#traceparent?.() ?? handlerTrace.current());
    const args: Statement["args"] = [];
    const ids: string[] = [];
    const rows = requests.map((request) => {
      const uuid = crypto.randomUUID();
      ids.push(request.options?.id ?? uuid);
      args.push(uuid, ...columnsOf(this.#hooks.apply(request), trace));
      // the cast is for drivers that bind each string as text
      return `(${this.#dialect === "postgres" ? "CAST(? AS uuid)" : "?"}, ?, ?, ?, ?)`;
    });
    const text = `INSERT INTO ${this.#table} (uuid, kind, queue, payload, options) VALUES ${rows.join(", ")}`;
    const parts = text.split("?");
    const sql = this.#numbered ? parts.reduce((before, part, n) => `${before}$${n}${part}`) : text;
    return { sql, args, strings: Object.assign(parts, { raw: [...parts] }), ids };
  }

  /** @internal For the test helper. The name of the table is quoted. */
  describe(): { table: string; dialect: string } {
    return { table: this.#table, dialect: this.#dialect };
  }
}

/** Returns kind, queue, payload and options. */
function columnsOf(request: JobRequest, trace: object): (string | null)[] {
  const { fields, payload } = encodeParts(request);
  checkRow(fields);
  const bytes = byteLength(payload ?? "");
  if (bytes > largestPayload) throw new TypeError(`payload of ${bytes} bytes: must be at most 1 MiB`);
  const schema = request.definition?.schema;
  const warnOfChanges = checkData(request.kind, request.data);
  warnOfChanges(schema && { value: validateNow(schema, payload && parseJson(payload)) });
  const { kind, queue = "default", ...rest } = fields;
  const options = JSON.stringify({ ...rest, ...trace });
  return [String(kind), String(queue), payload ?? null, options === "{}" ? null : options];
}

type Rule = [isValid: (value: unknown) => boolean, rule: string];

const ms = (text: unknown): number => millis("duration", text as string);
const matches = (pattern: RegExp, rule: string): Rule => [(s) => typeof s === "string" && pattern.test(s), rule];
const oneOf = (...words: unknown[]): Rule => [(word) => words.includes(word), `one of ${words.join(", ")}`];
const between = (least: number, most: number): Rule => [
  (n) => Number.isInteger(n) && Number(n) >= least && Number(n) <= most,
  `${least} to ${most}`,
];
const lasts = (days: number): Rule => [
  (text) => ms(text) >= 1 && ms(text) <= days * 86_400_000,
  `1 ms to ${days * 24} hours`,
];
const name = matches(/^(?!(\.\.?|cluster)$)[\w.-]{1,100}$/, '1 to 100 of A-Z a-z 0-9 . _ -, and not "cluster"');
const key = matches(/^[!-~]{1,100}$/, "1 to 100 printable ASCII characters without space");

// A node's rules for each field. They are checked here because a bad row would otherwise fail only in the relay,
// after the commit.
const rules: Record<string, Rule> = {
  kind: name,
  queue: name,
  id: key,
  group: key,
  priority: between(0, 9),
  max_attempts: between(1, 1_000_000),
  unique: [(s) => typeof s === "string" && s !== "" && byteLength(s) <= 512, "1 to 512 bytes"],
  at: matches(/^(19[7-9]\d|[2-9]\d{3})-/, "a date from 1970 to 9999"),
  timeout: lasts(36500),
  expires: lasts(36500),
  unique_for: lasts(366),
  backoff_base: lasts(1),
  backoff_max: lasts(1),
  backoff: oneOf("quadratic", "exponential", "constant"),
  unique_while: oneOf("waiting"),
  on_duplicate: oneOf("refuse", "replace", "update"),
  order: oneOf("strict", "skip-dead"),
  wait_replicas: [() => false, "left out; the relay has the setting outbox_replicas"],
};

/** @internal */
export function checkRow(fields: Record<string, unknown>): void {
  for (const [field, [isValid, rule]] of Object.entries(rules)) {
    if (field in fields && !isValid(fields[field])) {
      throw new TypeError(`${field} ${JSON.stringify(fields[field])}: must be ${rule}`);
    }
  }
  const fault = metaFault(fields.meta as Meta | undefined);
  if (fault) throw new TypeError(fault);
  const { id, unique, delay, at, order, group = "-", backoff_base: base = "1000ms", backoff_max: max = base } = fields;
  if (delay && at) throw new TypeError("delay and at: give one of them");
  if (id && unique) throw new TypeError("id and unique: give one of them");
  if (!unique && (fields.unique_for || fields.unique_while || fields.on_duplicate)) {
    throw new TypeError("uniqueFor, uniqueWhile and onDuplicate: the job needs unique");
  }
  if (order && group === "-") throw new TypeError("order: the job needs a group");
  if (ms(max) < ms(base)) throw new TypeError(`backoff.max: must be at least backoff.delay, which is ${base}`);
}
