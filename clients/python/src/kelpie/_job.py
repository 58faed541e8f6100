"""A running job, as its handler sees it."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextvars import ContextVar
from datetime import datetime
from typing import Any, TypeAlias

from ._codec import parse_time
from ._request import Duration, seconds

Progress: TypeAlias = dict[str, Any]
Report: TypeAlias = Callable[[str, Progress | None, str | None], None]
"""Takes a lease, and its new progress or a line for its log."""

MAX_LOG_LINES = 20
_MAX_TEXT = 1024
_MAX_HOLD = 24 * 3600

# Stops are rare, so all sleeping handlers share one condition.
_stops = threading.Condition()
running: ContextVar[Job | None] = ContextVar("kelpie.job", default=None)


class Discard(Exception):
    """Raise it in a handler to make the job dead at once, even if it has attempts left."""


class RetryIn(Exception):
    """Raise it in a handler to fail the attempt, and to replace the backoff by `delay`."""

    def __init__(self, delay: Duration, message: str = "") -> None:
        super().__init__(delay, message)
        self.delay = seconds(delay)

    def __str__(self) -> str:
        return str(self.args[1] or f"retry in {self.delay:g} s")


class Snooze(Exception):
    """Raise it in a handler to run the job again after `delay`, without spending an attempt."""

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds(delay)


class Stopped(BaseException):
    """The handler must end: its job was cancelled or lost, or the worker stops.

    Like asyncio.CancelledError it is no Exception, so `except Exception` lets it pass.
    """


class Job:
    """One attempt of a job."""

    __slots__ = ("_fields", "_hold", "_knows_stop", "_report", "_stop")

    def __init__(self, fields: dict[str, Any], report: Report) -> None:
        self._fields = fields
        self._report = report
        self._hold = 0.0  # seconds
        self._stop = ""
        self._knows_stop = False  # then a return does not mean that the work is done

    def __repr__(self) -> str:
        return f"Job(id={self.id!r}, kind={self.kind!r}, attempt={self.attempt})"

    @property
    def id(self) -> str:
        """The same in all attempts."""
        return str(self._fields["id"])

    @property
    def kind(self) -> str:
        return str(self._fields["kind"])

    @property
    def queue(self) -> str:
        return str(self._fields["queue"])

    @property
    def group(self) -> str | None:
        return self._fields.get("group")

    @property
    def order(self) -> str | None:
        """strict, skip-dead or None."""
        return self._fields.get("order")

    @property
    def attempt(self) -> int:
        """Counts from 1."""
        return int(self._fields["attempt"])

    @property
    def max_attempts(self) -> int:
        return int(self._fields["max_attempts"])

    @property
    def fence(self) -> int:
        """Rises with each attempt. Use it to protect side effects from an older attempt."""
        return int(self._fields["fence"])

    @property
    def due_at(self) -> datetime:
        """When the job was first due, such as the tick of its schedule."""
        return parse_time(self._fields["due_at"])

    @property
    def deadline(self) -> datetime:
        """When this attempt times out."""
        return parse_time(self._fields["deadline"])

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of this attempt."""
        return self._fields.get("traceparent")

    @property
    def payload(self) -> Any:
        """The parsed JSON, before annotations convert it."""
        return self._fields.get("payload")

    @property
    def stopped(self) -> bool:
        """Whether the handler must end. If it then returns, the job does not complete."""
        if self._stop:
            self._knows_stop = True
        return self._knows_stop

    def check(self) -> None:
        """Raise Stopped if the handler must end."""
        if self.stopped:
            raise Stopped(self._stop)

    def sleep(self, duration: Duration) -> None:
        """Block, and raise Stopped as soon as the handler must end. Not for `async def`."""
        with _stops:
            _stops.wait_for(lambda: self._stop, seconds(duration))
        self.check()

    def progress(self, percent: float, text: str = "") -> None:
        """Report progress from 0 to 100, without waiting. Raise Stopped like `check`."""
        self.check()
        progress = {"percent": min(max(0, float(percent)), 100), "text": str(text)[:_MAX_TEXT]}
        self._report(self._fields["lease"], progress, None)

    def log(self, line: str) -> None:
        """Add a line to the log of the job, without waiting. A job keeps its last 20 lines."""
        self._report(self._fields["lease"], None, str(line)[:_MAX_TEXT])

    def hold_group(self, duration: Duration) -> None:
        """Let no job of this group start for so long after this attempt, at most for 24 hours.

        The handler still decides about its own job. The longest of several holds counts. Without
        a group it does nothing.
        """
        hold = seconds(duration)
        if self.group and hold > self._hold:
            self._hold = min(hold, _MAX_HOLD)


def stop(job: Job, reason: str) -> None:
    with _stops:
        job._stop = reason
        _stops.notify_all()


def current_job() -> Job:
    """Return the job of the calling handler. Raise LookupError outside of a job."""
    if job := running.get():
        return job
    raise LookupError("no job runs here: enqueue the task, in a test with kelpie.testing")
