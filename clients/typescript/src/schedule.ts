// A schedule enqueues a job at fixed times, as cron does. An application can set one directly with
// `Kelpie.setSchedule`, or declare it with `defineSchedule` (sync.ts). Both ways share these options and their
// encoding.

import { encodeJob, type JobRequest } from "./definition.js";
import { type Duration, durationText } from "./duration.js";
import type { Meta } from "./meta.js";
import { type FieldTable, translate } from "./options.js";

/** The options of a schedule: its time zone, and the rules for missed, overlapping and late runs. */
export interface ScheduleOptions {
  /** The time zone of the cron expression, such as "Europe/Berlin". Default UTC. */
  zone?: string | undefined;
  /**
   * How the schedule catches up on runs that could not be enqueued within 10 s, as after an outage. "once" (the
   * default) enqueues the latest missed run, "skip" none, and "all" up to the last 100.
   */
  missed?: "once" | "skip" | "all" | undefined;
  /**
   * What happens if a run is due while the previous job has not ended. "allow" (the default) enqueues another job,
   * "skip" leaves out the run, and "replace" cancels the previous job and enqueues a new one.
   */
  overlap?: "allow" | "skip" | "replace" | undefined;
  /**
   * How soon after its scheduled time a run must have completed. Otherwise Kelpie reports the schedule as late.
   * "auto" allows an hour, or a day for a run that is active by then. Default: no such check.
   */
  expect?: Duration | "auto" | "off" | undefined;
}

/** A stored schedule, as `Kelpie.schedules` and `Kelpie.setSchedule` return it. */
export interface Schedule {
  /** The schedule's name. */
  name: string;
  /** The cron expression. */
  cron: string;
  /** The time zone of the cron expression. */
  zone: string;
  /** The job type that the schedule enqueues. */
  kind: string;
  /** The queue of the schedule's jobs. */
  queue: string;
  /** "overdue" means that a job should have been enqueued and was not yet. A "broken" schedule never fires. */
  state: "active" | "paused" | "overdue" | "broken";
  /** The next scheduled times, as RFC 3339 strings. */
  next: string[];
  /** The metadata of the schedule's jobs, if there is any. It is absent unless the token has the role `payload`. */
  meta?: Meta;
  /** Present if the cron expression probably does not mean what was intended. It explains why. */
  warning?: string;
  /** Present if the schedule needs an operator's attention. It explains why. */
  problem?: string;
}

const fields: FieldTable<ScheduleOptions> = {
  zone: (zone) => ({ zone }),
  missed: (missed) => ({ missed }),
  overlap: (overlap) => ({ overlap }),
  expect: (expect) => ({ expect: expect === "auto" || expect === "off" ? expect : durationText("expect", expect) }),
};

export function encodeSchedule(cron: string, job: JobRequest, options: ScheduleOptions): Promise<string> {
  return encodeJob(job, { cron, ...translate(fields, options) });
}
