"""Gives a running task (also called a handler) access to its own job.

A task gets only its arguments. To report progress, save a checkpoint or notice a cancel, it calls
`current_job()` and uses the Job. To choose how its attempt ends, it raises Discard, RetryIn or
Snooze. The worker and the test helpers subclass Job to supply the storage behind these calls.
"""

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
from ._meta import without_mark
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
    """Raise this in a task to fail the job for good, even if it has attempts left.

    The job is then dead: it runs again only if someone retries it.
    """


class RetryIn(Exception):
    """Raise this in a task to fail the attempt, and retry after `delay` instead of the backoff.

    `delay` is seconds or a timedelta, and `message` becomes the attempt's error. Unlike Snooze,
    this spends an attempt, so the job is dead if that was its last.
    """

    def __init__(self, delay: Duration, message: str = "") -> None:
        super().__init__(delay, message)
        self.delay = seconds(delay)

    def __str__(self) -> str:
        return str(self.args[1] or f"retry in {self.delay:g} s")


class Snooze(Exception):
    """Raise this in a task to run the job again after `delay`, without spending an attempt.

    `delay` is seconds or a timedelta. A snooze does not count as a failure.
    """

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds(delay)


class Stopped(BaseException):
    """Raised in a task that must end now. Let it propagate, and clean up in `finally`.

    The job was cancelled, has timed out or was given to another worker, or the worker is shutting
    down. `save`, `once` and `wait_for` also raise it to end the run of a job that will resume
    later. Like asyncio.CancelledError it is not an Exception, so `except Exception` does not catch
    it.
    """


class TimedOut(KelpieError):
    """The error that `App.on_error` hooks get after a job has timed out.

    Its message shows where the task was at that moment.
    """


class Job:
    """The running job, as its task sees it. Get it with `kelpie.current_job()`.

    A Job describes one attempt. Through it, the task (also called the handler) reports progress,
    notices a cancel, saves checkpoints, and reads the results of earlier steps of a flow. To
    control a job from outside, use `JobHandle`.

    Example::

        @app.task
        def send_all(emails: list[str]) -> None:
            job = kelpie.current_job()
            for done, email in enumerate(emails):
                job.progress(100 * done / len(emails))  # raises Stopped after a cancel
                send(email)
    """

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
    _is_test = False  # true if kelpie.testing runs the job

    def __init__(self, fields: dict[str, Any], report: Report, read_inputs: ReadInputs) -> None:
        self._fields = fields
        self._report = report
        self._read_inputs = read_inputs
        self._added = Added(fields["adds_to"]) if "adds_to" in fields else None
        self._hold = 0.0  # the seconds for which `hold_group` pauses the job's group
        # runs saves and waits; created at first use, because few jobs need it
        self._resume: Resume | None = None
        self._ending: bytes | None = None  # the outcome as JSON, if the attempt has ended itself
        self._stop = ""  # why the handler must end, or empty
        self._is_halted = False  # the worker has stopped the job, as opposed to a yield or a wait
        self._knows_stop = False  # the handler has seen the stop, so a return does not mean success
        self._watches_stop = False  # the handler reads `stopped`, so it will end by itself
        self._waits: list[Callable[[], None]] = []  # each ends a wait for another job or a flow
        # the handler's thread, set while Stopped may be raised in that thread
        self._thread: threading.Thread | None = None
        # the asyncio task that runs the attempt, if the attempt needs an event loop
        self._task: asyncio.Task[Any] | None = None
        self._lists: Lists | None = None  # collects this job into a call, if its task has `many`
        self._joined: Call | None = None  # the call of many jobs that this job waits for

    def __repr__(self) -> str:
        return f"Job(id={self.id!r}, kind={self.kind!r}, attempt={self.attempt})"

    def _shares_slots_with(self, queue: str) -> bool:
        return False

    @property
    def id(self) -> str:
        """The id of the job. It is the same in all attempts."""
        return str(self._fields["id"])

    @property
    def kind(self) -> str:
        """The job type, which selects the task. By default it is the name of the function."""
        return str(self._fields["kind"])

    @property
    def queue(self) -> str:
        """The name of the queue that the job came from."""
        return str(self._fields["queue"])

    @property
    def group(self) -> str | None:
        """The job's option `group`, such as a tenant, or None."""
        return self._fields.get("group")

    @property
    def order(self) -> str | None:
        """The job's option `order`: "strict", "skip-dead" or None."""
        return self._fields.get("order")

    @property
    def _is_awaited(self) -> bool:
        return bool(self._fields.get("awaited"))

    @property
    def meta(self) -> dict[str, str]:
        """A copy of the metadata that the job was enqueued with."""
        return without_mark(self._fields.get("meta", {}))

    @property
    def flow(self) -> str | None:
        """The id of the flow (workflow) that the job belongs to, or None."""
        return self._fields.get("flow")

    @property
    def step(self) -> str | None:
        """The name of the job's step in its flow, or None."""
        return self._fields.get("step")

    @property
    def attempt(self) -> int:
        """The number of this attempt, counted from 1."""
        return int(self._fields["attempt"])

    @property
    def max_attempts(self) -> int:
        """How many attempts the job may use before it fails for good."""
        return int(self._fields["max_attempts"])

    @property
    def fence(self) -> int:
        """A fencing token: a number that is higher in each later attempt of the job.

        An old attempt can still be running when a new attempt starts. Store the fence with your
        writes and reject a write with a lower fence, so that the old attempt cannot overwrite the
        new attempt's work.
        """
        return int(self._fields["fence"])

    @property
    def due_at(self) -> datetime:
        """When the job was first due to run. For a periodic job, this is its scheduled time."""
        return parse_time(self._fields["due_at"])

    @property
    def deadline(self) -> datetime:
        """When this attempt times out.

        Saving a changed value after half of the timeout restarts the timeout, and so postpones the
        deadline. That does not apply to a job with `max_attempts=1`.
        """
        return parse_time(self._fields["deadline"])

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of this attempt, or None."""
        return self._fields.get("traceparent")

    @property
    def payload(self) -> Any:
        """The job's payload as parsed JSON, before it is converted to the task's annotations."""
        return self._fields.get("payload")

    @property
    def stopped(self) -> bool:
        """Whether the task should end now, for example because the job was cancelled.

        Once the task has read True here, returning normally does not complete the job. To get an
        exception instead, call `check`.
        """
        self._watches_stop = True
        if self._stop:
            self._knows_stop = True
        return self._knows_stop

    def check(self) -> None:
        """Raise Stopped if the task should end now, for example after a cancel or a timeout.

        Call it regularly in the long loops of a `def` task, which usually runs in a thread and
        cannot be interrupted at once.
        """
        if self._stop:
            self._knows_stop = True
            raise Stopped(self._stop)

    def sleep(self, duration: Duration) -> None:
        """Sleep like `time.sleep`, but raise Stopped as soon as the task should end.

        The job keeps its worker meanwhile. In an `async def`, use `asyncio.sleep`.
        """
        await_stop(self, seconds(duration))
        self.check()

    def progress(self, percent: float, text: str = "") -> None:
        """Report progress from 0 to 100, which callers read with `JobHandle.progress`.

        This does not block. Like `check`, it raises Stopped if the task should end, except in a
        task with `many`.
        """
        if not self._joined:  # the cancel of one job must not end the call of many
            self.check()
        progress = {"percent": min(max(0, float(percent)), 100), "text": str(text)[:_MAX_TEXT]}
        self._report(self._fields["lease"], progress, None)

    def log(self, line: str) -> None:
        """Add a line to the job's log, without blocking. A job keeps its last 20 lines."""
        self._report(self._fields["lease"], None, str(line)[:_MAX_TEXT])

    def write(self, text: str) -> None:
        """Append text to the job's output, which callers can stream with `JobHandle.output`.

        This does not block. The job keeps the first 64,000 and the last 192,000 bytes that this
        attempt writes.
        """
        self._write(text.decode(errors="replace") if isinstance(text, bytes) else str(text))

    def hold_group(self, duration: Duration) -> None:
        """Pause this job's group: none of its jobs starts for `duration` after this attempt.

        Use it, for example, when a tenant has hit a rate limit. The pause lasts at most 24 hours,
        and the longest of several calls counts. Whether this job completes or fails is still up to
        the task. For a job without a group, this does nothing.
        """
        hold = seconds(duration)
        if self.group and hold > self._hold:
            self._hold = min(hold, _MAX_HOLD)

    def save(self, name: str, value: Any) -> None:
        """Save a checkpoint, which later attempts of this job can read with `load`.

        Example::

            job = kelpie.current_job()
            for page in range(job.load("page", 0), pages):
                export(page)
                job.save("page", page + 1)

        The call blocks until the value is stored, so use `asave` in an `async def`. The value is
        stored as JSON, and a warning is logged if `load` would return something else. A job can use
        200 names and 64 KiB of values. Beyond that, this raises Discard.

        After storing the value, this may raise Stopped, which you must let propagate. Either the
        job was stopped, or it yields: it ends this run, and starts again from the top on any worker
        without spending an attempt. A job yields if its worker is shutting down, or if it saves a
        changed value after half of its timeout, but never during a call of `once`. A job with
        `max_attempts=1` never yields.
        """
        self._values().save(name, value)

    async def asave(self, name: str, value: Any) -> None:
        """Like `save`, for asyncio."""
        await self._values().asave(name, value)

    def load(self, name: str, default: Any = None, *, as_type: Any = None) -> Any:
        """Return the value that this job has saved under `name`, or `default` if there is none.

        The stored JSON is converted to `as_type`, or else to the class of `default`, as in
        `job.load("since", as_type=datetime)`. If the value does not fit that type, this raises
        DecodeError. The call can block, so use `aload` in an `async def`.
        """
        return self._values().saved.load(name, default, as_type)

    async def aload(self, name: str, default: Any = None, *, as_type: Any = None) -> Any:
        """Like `load`, for asyncio."""
        return await in_wait_thread(lambda: self.load(name, default, as_type=as_type))

    def once(self, name: str, fn: Callable[[], R], *, as_type: Any = None) -> R:
        """Call `fn` and save its result, so that later attempts get the result without the call.

        Example::

            job = kelpie.current_job()
            charge_id = job.once("charge", lambda: charge(order))
            job.once("ship", lambda: ship(order, charge_id))

        If `ship` raises, the retry does not charge again. But `fn` does run again if the worker
        crashes before the result is saved. Give each call its own name, and use `aonce` in an
        `async def`.

        The result is returned as plain JSON, unless you pass `as_type`. If the result is too large
        or not JSON, this call returns it with a warning. Later attempts and `load` then get a
        placeholder, and any use of the placeholder fails the job for good.

        This may raise Stopped, which you must let propagate. The job can yield (see `save`) before
        `fn` is called, but never after, and first lets other running calls of `once` finish. After
        a yield or `wait_for` has ended the run, this raises Stopped without calling `fn`.
        """
        return cast(R, self._values().once(name, fn, as_type))

    async def aonce(self, name: str, fn: Callable[[], Awaitable[R]], *, as_type: Any = None) -> R:
        """Like `once`, for asyncio. `fn` returns an awaitable.

        Cancelling the calling task cancels `fn`. If `fn` has already returned, its result is still
        saved.
        """
        return cast(R, await self._values().aonce(name, fn, as_type))

    def wait_for(self, name: str, timeout: Duration, *, as_type: Any = None) -> Any:
        """Wait for a signal from `JobHandle.signal` and return its value, or None after `timeout`.

        Example::

            approval = kelpie.current_job().wait_for("approved", timedelta(days=3))

        The job does not occupy a worker while it waits. If the signal has not arrived, this lets
        unfinished calls of `once` finish and raises Stopped, which you must let propagate. After
        the signal or the timeout, the task runs again from the top, and this call then returns at
        once. So wrap earlier work that must not repeat in `once`.

        A job waits for one name at a time, and each name gets only one answer. The value is plain
        JSON, unless you pass `as_type`. In an `async def`, use `async_wait_for`.
        """
        return self._values().wait_for(name, timeout, as_type)

    async def async_wait_for(self, name: str, timeout: Duration, *, as_type: Any = None) -> Any:
        """Like `wait_for`, for asyncio."""
        return await self._values().async_wait_for(name, timeout, as_type)

    def add(self, step: str, payload: Any) -> None:
        """Add a job to a step of this job's flow, for example one job for each file that was found.

        Build the payload with `task.payload(...)`. The step must be listed in `adds_to` of this
        job's own step. The call does not block: the new job is stored only if this attempt
        completes. An invalid job raises Discard.
        """
        try:
            (self._added or Added([])).add(step, payload)
        except (TypeError, ValueError, RecursionError) as error:
            raise Discard(f"cannot add a job to step {step}: {error}") from None

    def inputs(self, step: str | None = None) -> Iterator[FlowJob]:
        """Iterate over the jobs of earlier steps of the flow, with their results and errors.

        This covers all steps that this job's step lists in `inputs`, or only `step`, in order. The
        jobs are fetched page by page. If a page cannot be read, this raises Snooze: let that
        propagate, and the job runs again shortly. In an `async def`, use `ainputs`.
        """
        for page in self._pages(step):
            yield from page

    def ainputs(self, step: str | None = None) -> AsyncIterator[FlowJob]:
        """Like `inputs`, for asyncio."""
        return each_in_thread(self._pages(step))

    def results(self, step: str, task: Enqueuer[..., R]) -> Iterator[R]:
        """Iterate over the results of the completed jobs of an earlier step of the flow.

        Each result is converted to the return annotation of `task`, as in
        `sum(job.results("count", count_words))`. Failed jobs are left out. Otherwise this works
        like `inputs`.
        """
        for page in self._results(step, task):
            yield from page

    def aresults(self, step: str, task: Enqueuer[..., R]) -> AsyncIterator[R]:
        """Like `results`, for asyncio."""
        return each_in_thread(self._results(step, task))

    def result(self, step: str, task: Enqueuer[..., R]) -> R:
        """Return the result of an earlier step of the flow that has one job. See `results`.

        Raises Discard unless the step has exactly one completed job.
        """
        return _only(step, list(itertools.islice(self.results(step, task), 2)))

    async def aresult(self, step: str, task: Enqueuer[..., R]) -> R:
        """Like `result`, for asyncio."""
        return await in_thread(lambda: self.result(step, task))

    def _values(self) -> Resume:
        """Return the object that runs this attempt's saves and waits.

        It is created at first use.
        """
        if self._joined:
            raise KelpieError(
                f"task {self.kind} has many, so its jobs cannot save, load, call once or wait for"
                " a signal: these can end one job, but the call must go on for the others"
            )
        with _stops:
            self._resume = self._resume or self._new_resume()
            return self._resume

    # Subclasses in the worker or in the test helpers override the next methods.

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
        """Return whether a stop has ended subprocesses that the handler started."""
        return False

    def _has_terminated_program(self) -> bool | None:
        """Return whether a SIGTERM from outside has ended a subprocess. None if one still runs."""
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
    """Block until the handler must end, but for at most `timeout` seconds."""
    with _stops:
        _stops.wait_for(lambda: job._stop, timeout)


def current_job() -> Job:
    """Return the Job that the calling task is running, as in `kelpie.current_job().attempt`.

    Raises LookupError outside of a job, which includes a task that is called directly. In a task
    with `many`, use `current_jobs`.
    """
    job = running.get()
    if not job:
        raise LookupError("no job runs here: enqueue the task, in a test with kelpie.testing")
    if job._joined and job._joined.stand_in is job:
        raise LookupError(f"task {job.kind} has many: use kelpie.current_jobs()")
    return job


def current_jobs() -> list[Job]:
    """In a task with `many`, return the Job of each item, in the order of the list.

    Raises LookupError anywhere else.
    """
    job = running.get()
    if job and job._joined and job._joined.stand_in is job:
        return list(job._joined.items)
    raise LookupError("no call of a task with many runs here: for one job, use current_job()")
