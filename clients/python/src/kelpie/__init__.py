"""Typed background jobs on Kelpie, a distributed job scheduler.

Declare tasks on an `App`, enqueue jobs from any process, and run them with
`python -m kelpie worker`. The client talks to Kelpie's servers, called nodes, over HTTP. The
docstring of `App` has a first example.

A blocking call usually has a twin for asyncio whose name begins with `a`, such as `aenqueue`.
"""

from ._app import App
from ._errors import (
    APIError,
    BadInput,
    BatchError,
    Conflict,
    DecodeError,
    FlowExists,
    Forbidden,
    JobCancelled,
    JobDead,
    JobExists,
    JobGone,
    KelpieError,
    NotFound,
    OutcomeUnknown,
    QueueFull,
    ResultNotKept,
    TooLarge,
    Unauthorized,
    Unavailable,
)
from ._flow import FlowHandle, FlowInfo, StepInfo, StepWait
from ._flow_job import FlowJob
from ._handle import JobHandle, JobProgress, JobState
from ._job import Discard, Job, RetryIn, Snooze, Stopped, TimedOut, current_job, current_jobs
from ._outbox import Outbox, Statement
from ._output import OutputPart
from ._queue import QueueCounts, QueueHandle, Retried
from ._request import Duration, JobOptions, Request, partition
from ._schedules import ScheduleSync
from ._step import Step
from ._task import AsyncTask, Enqueuer, Task
from ._worker.supervisor import Worker

__all__ = [
    "APIError",
    "App",
    "AsyncTask",
    "BadInput",
    "BatchError",
    "Conflict",
    "DecodeError",
    "Discard",
    "Duration",
    "Enqueuer",
    "FlowExists",
    "FlowHandle",
    "FlowInfo",
    "FlowJob",
    "Forbidden",
    "Job",
    "JobCancelled",
    "JobDead",
    "JobExists",
    "JobGone",
    "JobHandle",
    "JobOptions",
    "JobProgress",
    "JobState",
    "KelpieError",
    "NotFound",
    "Outbox",
    "OutcomeUnknown",
    "OutputPart",
    "QueueCounts",
    "QueueFull",
    "QueueHandle",
    "Request",
    "ResultNotKept",
    "Retried",
    "RetryIn",
    "ScheduleSync",
    "Snooze",
    "Statement",
    "Step",
    "StepInfo",
    "StepWait",
    "Stopped",
    "Task",
    "TimedOut",
    "TooLarge",
    "Unauthorized",
    "Unavailable",
    "Worker",
    "current_job",
    "current_jobs",
    "partition",
]
