"""What the parent and a child tell each other.

Messages go through a pipe, with marshal, which is quick and carries only plain values. They name
a job by its cell, which is an index into the marks. The parent sends:

    ("run", [Order])                  start these jobs as soon as slots are free
    ("stop", (cell, reason))          the handler must end
    ("interrupt", cell)               it is stuck: raise Stopped in it
    ("ping", None)                    which handlers can still run?
    ("retired", None)                 no more jobs come, so no list of a task with `many` must wait
    ("drain", None), ("exit", None)   start no more jobs, and move jobs at a save; leave lifespans

The child sends a Message. Its first one means that it is ready. Each job gets one outcome, also
if the child does not start it. Only then may the parent use its cell again.

The marks are numbers in shared memory, which the parent can read while a handler holds the GIL:

    0    the job has not started
    t    its handler has started at the time t of time.monotonic()
    -t   it has completed without a result at the time t, and its outcome is on the way

A child writes the mark, then reads the clock, and starts the job only if `start_by` has not
passed. The parent reads the clock, then the mark. If the mark is 0 after `start_by`, the job can
no longer start. So a job is started or given back, never both.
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

Reports: TypeAlias = dict[str, tuple[Progress | None, list[str]]]  # by lease
Notes: TypeAlias = list[tuple[str, Any]]
"""("stack", (cell, text)) after a stop, ("alive", cells) after a ping, ("retire", why),
("advanced", cell) when a suspect has saved a new value, ("renewed", (cell, lease, time)) when
a save has started the timeout again, and ("call", cells) when a call of several jobs starts."""
Outcomes: TypeAlias = list[tuple[int, bytes | None]]
Message: TypeAlias = tuple[Reports, Notes, Outcomes, float]
"""The number is how long a handler takes on average."""

AHEAD_TIME = 0.02  # seconds of work that a child holds beyond its slots, if polls are quick
MAX_AHEAD = 200
# The assumed seconds of a handler. So about a dozen short jobs must end before a worker prefetches.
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
