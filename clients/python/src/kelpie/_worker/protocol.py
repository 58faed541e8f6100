"""Defines what the worker's parent process and a child process tell each other.

They use two channels: messages through a pipe, and *marks* in shared memory. The marks exist
because a handler that holds the GIL keeps its child from sending any message, and the parent must
still know which jobs have started. The marks are an array of numbers. Each job that a child has
gets one index in that array, called its *cell*, and messages name a job by its cell.

Messages are encoded with marshal, which is quick and carries only plain values. The parent sends:

    ("run", [Order])           start these jobs as soon as slots are free
    ("stop", (cell, reason))   this handler must end
    ("interrupt", cell)        this handler ignores its stop: raise Stopped in it
    ("ping", None)             say which handlers can still run
    ("retired", None)          no more jobs will come, so tasks with `many` need not wait for any
    ("drain", None)            start no more jobs, and let running jobs yield at their next save
    ("exit", None)             leave the app's lifespans, and exit

The child sends a Message. Its first message means that it is ready. It sends one outcome for each
job, even for a job that it does not start. Only then may the parent use that job's cell again.

A job's mark is one of these:

    0    the job has not started
    t    its handler has started at the time t of time.monotonic()
    -t   it has completed without a result at the time t, and its outcome is on the way

The parent gives back a job that has not started by its time `start_by`. The child must not start
that job at the same moment, and the order of their steps prevents that without a lock. The child
writes the mark, then reads the clock, and starts the job only if `start_by` has not passed. The
parent reads the clock, and then the mark. If the mark is 0 after `start_by`, the job can no longer
start. So a job is either started or given back, never both.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from .._job import Progress
from .target import Target

Failure: TypeAlias = tuple[str, str]
"""The class and the message of an error that the parent has found."""
Order: TypeAlias = tuple[int, float, bytes, Failure | None]
"""A cell, `start_by` and the job. With a failure, the child calls only the error hooks."""

# For each lease, its latest progress and its new log lines.
Reports: TypeAlias = dict[str, tuple[Progress | None, list[str]]]
Notes: TypeAlias = list[tuple[str, Any]]
"""What else the child tells the parent:

    ("stack", (cell, text))            where a handler was when it was told to stop
    ("alive", cells)                   the answer to a ping
    ("retire", why)                    this child should be replaced
    ("advanced", cell)                 a suspect (a job that ran during crashes) saved a new value
    ("renewed", (cell, lease, time))   a save has restarted the job's timeout
    ("call", cells)                    these jobs share one call of a task with `many`
"""
Outcomes: TypeAlias = list[tuple[int, bytes | None]]
"""The cell and the settlement of each ended job. None means that a stop interrupted the handler."""
Message: TypeAlias = tuple[Reports, Notes, Outcomes, float]
"""The last item is the average duration of a handler, in seconds."""

AHEAD_TIME = 0.02  # seconds of work that a child holds beyond its slots, if polls are quick
MAX_AHEAD = 200  # the most jobs that a worker prefetches
# The seconds that a handler is assumed to take before any has run. The average falls from there, so
# about a dozen short jobs must end before a worker prefetches.
UNKNOWN_TIME = 0.1

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
# Applications rarely use these two. Windows has neither.
INTERRUPT_SIGNAL: int = getattr(signal, "SIGURG", 0)  # does nothing without a handler
STACKS_SIGNAL: int = getattr(signal, "SIGVTALRM", 0)  # the child writes its stacks, and dies


class Marks(Protocol):
    def __len__(self) -> int: ...
    def __getitem__(self, cell: int, /) -> float: ...
    def __setitem__(self, cell: int, mark: float, /) -> None: ...


@dataclass(frozen=True)
class Setup:
    """The settings of a child."""

    target: Target
    concurrency: int
    max_memory: int | None
    preload: bool
    grace: float
    queues: tuple[str, ...] = ()  # known once the app is loaded
