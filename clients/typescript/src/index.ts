// The main entry of the package, "@kelpiehq/client". It has what an application needs to define jobs, enqueue them
// and wait for their results. Running jobs needs Node's own modules, so the worker has a separate entry,
// "@kelpiehq/client/worker". That keeps this entry usable in other runtimes and in their bundlers.

export { type CallOptions, Kelpie, type KelpieOptions, type RequestOptions } from "./client.js";
export { defineJob, type JobDefinition, type JobRequest, type StandardSchema } from "./definition.js";
export type { Duration } from "./duration.js";
export type { JobChanges } from "./edit.js";
export {
  ApiError,
  BadInput,
  EnqueueManyError,
  FlowExists,
  Forbidden,
  JobCancelled,
  JobDead,
  JobExists,
  JobGone,
  KelpieError,
  OutcomeUnknown,
  QueueFull,
  ResultNotKept,
  TimeoutError,
  TooLarge,
  Unauthorized,
  Unavailable,
} from "./errors.js";
export type { FlowHandle, FlowInfo, FlowJob, FlowOptions, FlowState, StepInfo, StepWait } from "./flow.js";
export type { JobHandle, JobProgress, JobState, OutputPart } from "./handle.js";
export type { EnqueueHook, EnqueueRequest, Meta } from "./meta.js";
export type { Backoff, JobOptions } from "./options.js";
export { Outbox, type OutboxOptions, type Statement } from "./outbox.js";
export { Discard, RetryIn, Snooze } from "./outcomes.js";
export { partition } from "./partition.js";
export type { QueueCounts, QueueHandle, RetryDeadOptions } from "./queue.js";
export type { Schedule, ScheduleOptions } from "./schedule.js";
export { type BatchOptions, Step, type StepLinks } from "./step.js";
export {
  defineSchedule,
  type ScheduleDefinition,
  type ScheduleSettings,
  type ScheduleSync,
  type SyncOptions,
} from "./sync.js";
