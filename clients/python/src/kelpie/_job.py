"""A running job, as its handler sees it."""

from __future__ import annotations

import itertools
import logging
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextvars import ContextVar
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, cast

from ._codec import parse_time
from ._digits import DIGITS, decode_exactly
from ._errors import BadInput, DecodeError, KelpieError, NotFound
from ._flow_job import Added, FlowJob, flow_job, result_of
from ._moves import Timing
from ._request import Duration, seconds
from ._threads import each_in_thread, in_thread, in_wait_thread

if TYPE_CHECKING:
    import asyncio

    from ._resume import Resume
    from ._task import Enqueuer
    from ._worker.calls import Call, Lists

R = TypeVar("R")

Progress: TypeAlias = dict[str, Any]
Report: TypeAlias = Callable[[str, Progress | None, str | None], None]
"""Takes a lease, and its new progress or a line for its log."""
ReadInputs: TypeAlias = Callable[[dict[str, str]], dict[str, Any]]
"""Takes the request of POST /v1/lease/inputs, and returns the answer."""

log = logging.getLogger("kelpie")

MAX_LOG_LINES = 20
_MAX_TEXT = 1024
_MAX_HOLD = 24 * 3600
_INPUTS_PAUSE = 2  # seconds until a job whose inputs could not be read runs again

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
    """The handler must end: its job was cancelled, timed out or lost, or the worker stops.

    It also ends a handler whose job moves at a save, or waits for a signal. Like
    asyncio.CancelledError it is no Exception, so `except Exception` lets it pass.
    """


class TimedOut(KelpieError):
    """What error hooks get after a time-out. Its message says where the handler was."""


class Job:
    """One attempt of a job."""

    __slots__ = (
        "_added",
        "_ending",
        "_fields",
        "_hold",
        "_is_halted",
        "_joined",
        "_knows_stop",
        "_lists",
        "_read_inputs",
        "_report",
        "_resume",
        "_stop",
        "_task",
        "_thread",
        "_waits",
        "_watches_stop",
    )
    _is_test = False  # a helper of kelpie.testing runs it

    def __init__(self, fields: dict[str, Any], report: Report, read_inputs: ReadInputs) -> None:
        self._fields = fields
        self._report = report
        self._read_inputs = read_inputs
        self._added = Added(fields["adds_to"]) if "adds_to" in fields else None
        self._hold = 0.0  # seconds
        self._resume: Resume | None = None  # few jobs need it
        self._ending: bytes | None = None  # the settlement, if the attempt has ended itself
        self._stop = ""
        self._is_halted = False  # by the worker, and not only by itself
        self._knows_stop = False  # then a return does not mean that the work is done
        self._watches_stop = False  # the handler reads `stopped`, so it will end by itself
        self._waits: list[Callable[[], None]] = []  # each ends a wait for another job or a flow
        self._thread: threading.Thread | None = None  # while Stopped may be raised in it
        self._task: asyncio.Task[Any] | None = None  # that runs the attempt, if it needs a loop
        self._lists: Lists | None = None  # if its task has `many`
        self._joined: Call | None = None  # the call of many jobs that it waits for

    def __repr__(self) -> str:
        return f"Job(id={self.id!r}, kind={self.kind!r}, attempt={self.attempt})"

    def _shares_slots_with(self, queue: str) -> bool:
        return False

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
    def meta(self) -> dict[str, str]:
        """A copy of the metadata from its enqueue."""
        return dict(self._fields.get("meta", ()))

    @property
    def flow(self) -> str | None:
        """The id of its flow."""
        return self._fields.get("flow")

    @property
    def step(self) -> str | None:
        """The name of its step in the flow."""
        return self._fields.get("step")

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
        """When this attempt times out. A new value after half of the timeout puts it off."""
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
        self._watches_stop = True
        if self._stop:
            self._knows_stop = True
        return self._knows_stop

    def check(self) -> None:
        """Raise Stopped if the handler must end."""
        if self._stop:
            self._knows_stop = True
            raise Stopped(self._stop)

    def sleep(self, duration: Duration) -> None:
        """Block, and raise Stopped as soon as the handler must end. Not for `async def`."""
        await_stop(self, seconds(duration))
        self.check()

    def progress(self, percent: float, text: str = "") -> None:
        """Report progress from 0 to 100, without waiting. Raise Stopped like `check`."""
        if not self._joined:  # the cancel of one job must not end the call of many
            self.check()
        progress = {"percent": min(max(0, float(percent)), 100), "text": str(text)[:_MAX_TEXT]}
        self._report(self._fields["lease"], progress, None)

    def log(self, line: str) -> None:
        """Add a line to the log of the job, without waiting. A job keeps its last 20 lines."""
        self._report(self._fields["lease"], None, str(line)[:_MAX_TEXT])

    def write(self, text: str) -> None:
        """Add text to the output of this attempt, without waiting. Callers can follow it.

        The job keeps the first 64,000 and the last 192,000 bytes.
        """
        self._write(text.decode(errors="replace") if isinstance(text, bytes) else str(text))

    def hold_group(self, duration: Duration) -> None:
        """Let no job of this group start for so long after this attempt, at most for 24 hours.

        The handler still decides about its own job. The longest of several holds counts. Without
        a group it does nothing.
        """
        hold = seconds(duration)
        if self.group and hold > self._hold:
            self._hold = min(hold, _MAX_HOLD)

    def save(self, name: str, value: Any) -> None:
        """Store a value for later attempts. Not for `async def`.

        It then raises Stopped if the handler must end, or if the job moves to another worker.
        The job does not move while a `once` is open. If `load` would not return the value as it
        is, the job logs a warning.
        """
        self._values().save(name, value)

    async def asave(self, name: str, value: Any) -> None:
        """Like `save`, for asyncio."""
        await self._values().asave(name, value)

    def load(self, name: str, default: Any = None, *, as_type: Any = None) -> Any:
        """Return a saved value as `as_type` or the class of `default`. Not for `async def`."""
        return self._values().saved.load(name, default, as_type)

    async def aload(self, name: str, default: Any = None, *, as_type: Any = None) -> Any:
        """Like `load`, for asyncio."""
        return await in_wait_thread(lambda: self.load(name, default, as_type=as_type))

    def once(self, name: str, fn: Callable[[], R], *, as_type: Any = None) -> R:
        """Return the saved result of `fn`, or call it and save its result. Not for `async def`.

        A crash before the save repeats `fn`. The result is plain JSON, unless `as_type` is given.
        If it cannot be stored, this call returns it with a warning. Later attempts and `load` get
        a placeholder, and any use of that makes the job dead.

        The job may move before `fn`, but never after it. It first lets the other calls finish.
        After a move or a wait has ended the attempt, this raises Stopped and does not call `fn`.
        """
        return cast(R, self._values().once(name, fn, as_type))

    async def aonce(self, name: str, fn: Callable[[], Awaitable[R]], *, as_type: Any = None) -> R:
        """Like `once`, for asyncio. A cancel of its task reaches `fn`, but not the save."""
        return cast(R, await self._values().aonce(name, fn, as_type))

    def wait_for(self, name: str, timeout: Duration, *, as_type: Any = None) -> Any:
        """Return a signal, or None if the timeout has passed without it. Not for `async def`.

        Until then it raises Stopped, and the job waits without a worker. Its handler starts again.
        Open calls of `once` finish first. A job waits for one name at a time, and each name has
        only one answer.
        """
        return self._values().wait_for(name, timeout, as_type)

    async def async_wait_for(self, name: str, timeout: Duration, *, as_type: Any = None) -> Any:
        """Like `wait_for`, for asyncio."""
        return await self._values().async_wait_for(name, timeout, as_type)

    def add(self, step: str, payload: Any) -> None:
        """Add a job with a `task.payload(...)` to a step in `adds_to`, without waiting.

        It counts only if this attempt completes. A bad job raises Discard.
        """
        try:
            (self._added or Added([])).add(step, payload)
        except (TypeError, ValueError, RecursionError) as error:
            raise Discard(f"cannot add a job to step {step}: {error}") from None

    def inputs(self, step: str | None = None) -> Iterator[FlowJob]:
        """Yield the jobs of all steps in `inputs` or of one, in order. Not for `async def`.

        They are read in pages. If a page cannot be read, this raises Snooze: let it pass.
        """
        for page in self._pages(step):
            yield from page

    def ainputs(self, step: str | None = None) -> AsyncIterator[FlowJob]:
        """Like `inputs`, for asyncio."""
        return each_in_thread(self._pages(step))

    def results(self, step: str, task: Enqueuer[..., R]) -> Iterator[R]:
        """Like `inputs`, but yield the results of the completed jobs, as `task` annotates them."""
        for page in self._results(step, task):
            yield from page

    def aresults(self, step: str, task: Enqueuer[..., R]) -> AsyncIterator[R]:
        """Like `results`, for asyncio."""
        return each_in_thread(self._results(step, task))

    def result(self, step: str, task: Enqueuer[..., R]) -> R:
        """Like `results`, for a step with one job. Raise Discard if that has not completed."""
        return _only(step, list(itertools.islice(self.results(step, task), 2)))

    async def aresult(self, step: str, task: Enqueuer[..., R]) -> R:
        """Like `result`, for asyncio."""
        return await in_thread(lambda: self.result(step, task))

    def _values(self) -> Resume:
        if self._joined:
            raise KelpieError(
                f"task {self.kind} has many, so its jobs cannot save, load, call once or wait for"
                " a signal: these can end one job, but the call must go on for the others"
            )
        with _stops:
            self._resume = self._resume or self._new_resume()
            return self._resume

    # The worker and the Recorder override the next methods.

    def _write(self, text: str) -> None:
        """Keep a part of the output."""

    def _new_resume(self) -> Resume:
        raise LookupError("only a worker or a Recorder keeps values")

    def _advance(self) -> None:
        """Take note that the job has saved a new value."""

    def _renew(self, sent_at: float, deadline: str) -> None:
        """Start the timeout again at a save, which was sent at this time.monotonic()."""
        self._fields["deadline"] = deadline

    def _timing(self) -> Timing:
        return Timing()

    def _interrupts_test(self) -> bool:
        """Count a `save` or `once`, and return whether a test ends the attempt after it."""
        return False

    def _has_lost_programs(self) -> bool:
        return False

    def _has_terminated_program(self) -> bool | None:
        return False

    def _results(self, step: str, task: Enqueuer[..., R]) -> Iterator[list[R]]:
        decode = task._handler.decode_result
        for page in self._records(step):
            done = [job for job in page if job["state"] == "completed"]
            try:
                yield [decode_exactly(decode, result_of(job), job.get(DIGITS)) for job in done]
            except DecodeError as error:
                raise Discard(f"step {step}: {error}") from None

    def _pages(self, step: str | None) -> Iterator[list[FlowJob]]:
        return ([flow_job(job) for job in page] for page in self._records(step))

    def _records(self, step: str | None) -> Iterator[list[dict[str, Any]]]:
        if not self._fields.get("inputs"):
            raise Discard("the job has no inputs: it must be in a step with inputs")
        request = {"lease": self._fields["lease"]} | ({"step": step} if step else {})
        while True:
            self.check()
            try:
                page = self._read_inputs(request)
            except KelpieError as error:
                raise _unreadable(self, error) from error
            yield page["inputs"]
            if not page.get("next"):
                return
            request["cursor"] = page["next"]


def _unreadable(job: Job, error: KelpieError) -> Discard | Snooze:
    is_gone = isinstance(error, NotFound) and error.problem.get("type") == "/problems/flow-gone"
    if is_gone or isinstance(error, BadInput | DecodeError):
        return Discard(f"cannot read the inputs: {error}")
    log.warning("job %s cannot read its inputs now: %s", job.id, error)
    return Snooze(_INPUTS_PAUSE)


def _only(step: str, results: list[R]) -> R:
    if len(results) != 1:
        raise Discard(f"step {step} has {'more than one' if results else 'no'} completed job")
    return results[0]


def await_stop(job: Job, timeout: float) -> None:
    with _stops:
        _stops.wait_for(lambda: job._stop, timeout)


def current_job() -> Job:
    """Return the job of the calling handler. Raise LookupError outside of a job."""
    job = running.get()
    if not job:
        raise LookupError("no job runs here: enqueue the task, in a test with kelpie.testing")
    if job._joined and job._joined.stand_in is job:
        raise LookupError(f"task {job.kind} has many: use kelpie.current_jobs()")
    return job


def current_jobs() -> list[Job]:
    """Return the job of each item, in a task with `many`. Raise LookupError elsewhere."""
    job = running.get()
    if job and job._joined and job._joined.stand_in is job:
        return list(job._joined.items)
    raise LookupError("no call of a task with many runs here: for one job, use current_job()")
