export { Discard, RetryIn, Snooze } from "../outcomes.js";
export type { ErrorHook, Handler, Middleware } from "./handlers.js";
export { type Job, JobStopped, type StopReason, TimedOut } from "./job.js";
export type { ManyHandler, ManyJob, ManyOptions } from "./many.js";
export type { HandleOptions } from "./retry-on.js";
export { JobSuspended } from "./saved.js";
export type { Logger, WorkerOptions } from "./settings.js";
export { Worker } from "./worker.js";
