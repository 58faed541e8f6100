// Lets an application keep its schedules in its code, so that they are deployed with it. `defineSchedule` only
// describes a schedule. A *sync* then sends all schedules of the application in one request, and the node also
// removes those that the code does not declare. Each sync carries a revision, so that an older deploy cannot undo a
// newer one.

import { brand } from "./brand.js";
import type { JobDefinition, JobRequest, Overrides } from "./definition.js";
import { type Duration, millis } from "./duration.js";
import { type Api, segment } from "./handle.js";
import { checkNames, fields, jobFields } from "./options.js";
import { encodeSchedule, type ScheduleOptions } from "./schedule.js";
import { warnOnce } from "./values.js";

type Timing =
  | {
      /** A cron expression, such as "30 2 * * *" or "@daily". Set either `cron` or `every`. */
      cron: string;
      every?: undefined;
    }
  | {
      /** An interval of whole seconds, such as "15m". Set either `cron` or `every`. */
      every: Duration;
      cron?: undefined;
    };

const notInSchedules = [
  "id",
  "delay",
  "at",
  "unique",
  "uniqueFor",
  "uniqueWhile",
  "onDuplicate",
  "waitReplicas",
] as const;
type NotInSchedules = (typeof notInSchedules)[number];

const settingNames = Object.fromEntries(
  ["cron", "every", "zone", "missed", "overlap", "expect", "payload", ...Object.keys(fields)]
    .filter((name) => !notInSchedules.includes(name as NotInSchedules))
    .map((name) => [name, true]),
);

/**
 * The settings of `defineSchedule`: when the job runs (`cron` or `every`), its `payload`, the options of the
 * schedule, and job options that override the definition's defaults.
 */
export type ScheduleSettings<Input> = Timing &
  ScheduleOptions &
  Omit<Overrides, NotInSchedules> &
  (undefined extends Input ? { payload?: Input } : { payload: Input });

/** The options of `Kelpie.syncSchedules`. */
export interface SyncOptions {
  /**
   * The version of your deploy, such as 42 or "v1.10.0". It must rise with each deploy. A sync with a lower
   * revision than the stored revision changes nothing, so an old instance cannot undo a new deploy.
   */
  revision: number | string;
  /** Reports what would change, without changing anything. */
  dryRun?: boolean | undefined;
  /** Applies the schedules whatever the stored revision is. */
  force?: boolean | undefined;
}

/** The changes that `syncSchedules` has made, or would make in a dry run. */
export interface ScheduleSync {
  /** The name of the application. */
  app: string;
  /** The revision that is stored after the sync. */
  revision: string;
  /** True if a higher revision was already stored, so nothing was changed. */
  outdated: boolean;
  /** The names of the schedules that were created. */
  added: string[];
  /** The names of the schedules that were updated. */
  changed: string[];
  /** The names of the schedules that were removed, because the list does not contain them. */
  removed: string[];
  /** The names of the schedules that were already up to date. */
  unchanged: string[];
  /** The names of the declared schedules that an operator has paused. */
  paused: string[];
  /** The server's warnings about this sync. The client also emits them as process warnings. */
  warnings: string[];
}

/** A schedule that is declared in code. Create it with `defineSchedule`, and store it with `syncSchedules`. */
export class ScheduleDefinition {
  constructor(
    /** The schedule's name. */
    readonly name: string,
    /** The cron expression. An interval from `every` has the form "@every 900s". */
    readonly cron: string,
    /** The job that the schedule enqueues. */
    readonly job: JobRequest,
    /** The time zone, and the rules for missed, overlapping and late runs. */
    readonly options: ScheduleOptions,
  ) {}
}

brand({ ScheduleDefinition });

/**
 * Declares a recurring job. The schedule takes effect only when you pass it to `Kelpie.syncSchedules`.
 *
 * @example
 * ```ts
 * const nightly = defineSchedule("nightly", report, { cron: "30 2 * * *", payload: { name: "sales" } });
 * await kelpie.syncSchedules("shop", [nightly], { revision: 42 });
 * ```
 */
export function defineSchedule<Input>(
  name: string,
  job: JobDefinition<Input, unknown, unknown>,
  settings: ScheduleSettings<NoInfer<Input>>,
): ScheduleDefinition;
export function defineSchedule(
  name: string,
  job: JobDefinition<unknown>,
  settings: ScheduleSettings<unknown>,
): ScheduleDefinition {
  try {
    if (!job?.request) throw new TypeError("job: must come from defineJob");
    checkNames({ ...settings }, settingNames);
    const { cron, every, zone, missed, overlap, expect, payload, ...options } = { ...settings };
    jobFields(options); // a mistake shows where the schedule is defined
    const policies = { zone, missed, overlap, expect };
    return new ScheduleDefinition(name, cronOf(cron, every), job.request(payload, options), policies);
  } catch (error) {
    throw named(name, error);
  }
}

function cronOf(cron: string | undefined, every: Duration | undefined): string {
  if (cron !== undefined && every === undefined) return cron;
  if (cron !== undefined || every === undefined) throw new TypeError("needs either cron or every");
  const seconds = millis("every", every) / 1000;
  if (!Number.isInteger(seconds) || seconds === 0) {
    throw new TypeError(`every ${every}: must be whole seconds and above 0, such as "90s" or 90000`);
  }
  return `@every ${seconds}s`;
}

function named(name: string, error: unknown): unknown {
  return error instanceof TypeError ? new TypeError(`schedule ${name}: ${error.message}`, { cause: error }) : error;
}

async function encode(schedule: ScheduleDefinition): Promise<string> {
  if (!(schedule instanceof ScheduleDefinition)) throw new TypeError("schedules: each must come from defineSchedule");
  const { name, cron, job, options } = schedule;
  try {
    return `{"name":${JSON.stringify(name)},${(await encodeSchedule(cron, job, options)).slice(1)}`;
  } catch (error) {
    throw named(name, error);
  }
}

/** @internal */
export async function syncSchedules(
  api: Api,
  app: string,
  schedules: Iterable<ScheduleDefinition>,
  options: SyncOptions,
): Promise<ScheduleSync> {
  checkNames(options, { revision: true, dryRun: true, force: true });
  const { revision, dryRun, force } = options;
  if (typeof revision !== "string" && !Number.isSafeInteger(revision)) {
    throw new TypeError(`revision ${revision}: must be an integer or a string`);
  }
  if (!schedules?.[Symbol.iterator]) throw new TypeError("schedules: must be an array");
  const head = JSON.stringify({ revision: String(revision), dry_run: dryRun, force });
  const body = `${head.slice(0, -1)},"schedules":[${await Promise.all(Array.from(schedules, encode))}]}`;
  const path = `/v1/apps/${segment("app", app)}/schedules`;
  const read = (text: string): ScheduleSync => JSON.parse(text);
  const done = await api.nodes.repeat({ method: "PUT", path, body, read }, api.retryFor);
  for (const warning of done.warnings) warnOnce(warning);
  return done;
}
