import { encodeJob, type JobRequest } from "./definition.js";
import { type Duration, durationText } from "./duration.js";
import type { Meta } from "./meta.js";
import { type FieldTable, translate } from "./options.js";

export interface ScheduleOptions {
  /** Such as "Europe/Berlin". Default UTC. */
  zone?: string | undefined;
  /** For ticks that are over 10 s late. Default "once". */
  missed?: "once" | "skip" | "all" | undefined;
  /** While the previous job has not ended. Default "allow". */
  overlap?: "allow" | "skip" | "replace" | undefined;
  /** How long after its tick a run must have completed, or the schedule is late. Default: none. */
  expect?: Duration | "auto" | "off" | undefined;
}

export interface Schedule {
  name: string;
  cron: string;
  zone: string;
  kind: string;
  queue: string;
  state: "active" | "paused" | "overdue" | "broken";
  /** The next ticks, in RFC 3339. */
  next: string[];
  /** The metadata of its jobs, if there is any. It needs a token with the role payload. */
  meta?: Meta;
  /** Why the expression looks mistaken. */
  warning?: string;
  /** Why the schedule needs an operator. */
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
