// The entry "@kelpiehq/client/worker", for the processes that run jobs. It is separate from the main entry because
// a worker needs Node's threads and child processes, which code that only enqueues should not have to load or
// bundle.

export { Discard, RetryIn, Snooze } from "../outcomes.js";
export type { ErrorHook, Handler, Middleware } from "./handlers.js";
export { type Job, JobStopped, type StopReason, TimedOut } from "./job.js";
export type { ManyHandler, ManyJob, ManyOptions } from "./many.js";
export type { HandleOptions } from "./retry-on.js";
export { JobSuspended } from "./saved.js";
export type { Logger, WorkerOptions } from "./settings.js";
export { Worker } from "./worker.js";
