"""Lets a producer follow and control a job after the enqueue, usually to wait for its result.

A JobHandle finds its job by queue and id, and asks a node for the job's state. A handle from an
enqueue also knows the task's return type, so that it can convert the result from JSON.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeAlias, TypeVar

from ._check import log_change
from ._client import Backend, Record
from ._codec import Decoder, encode, parse_time, unchanged
from ._digits import DIGITS, decode_exactly
from ._edit import Changes, edit_fields
from ._errors import Forbidden, JobCancelled, JobDead, ResultNotKept
from ._flow_job import result_of
from ._output import Follower, OutputPart
from ._request import Duration, Request, check_name, due_fields, seconds
from ._threads import in_thread, in_wait_thread
from ._transport import Interrupt
from ._waits import wait_here, warn_of_shared_slots
from ._warnings import log

if TYPE_CHECKING:
    from typing_extensions import Unpack

R = TypeVar("R", covariant=True)
T = TypeVar("T")

_LATE = 3  # seconds after its timeout at which an async wait gives up on its thread

JobState: TypeAlias = Literal["delayed", "waiting", "active", "completed", "dead", "cancelled"]
"""The state of a job.

A "delayed" job is not due yet, a "waiting" job is due and waits for its turn, and an "active" job
is running. A "dead" job has failed for good.
"""


@dataclass(frozen=True, slots=True)
class JobProgress:
    """What a running task last reported with `Job.progress`: 0 to 100 percent, and a text."""

    percent: float
    text: str


class JobHandle(Generic[R]):
    """A reference to an enqueued job, to wait for its result, inspect it, cancel it or change it.

    `enqueue` returns a handle. In another process, get one with `App.job(queue, id)`.
    """

    __slots__ = ("_backend", "_decode", "_not_kept", "duplicate", "id", "queue")

    def __init__(self, backend: Backend, queue: str, id: str) -> None:
        self.queue = queue
        """The name of the job's queue."""
        self.id = id
        """The id of the job."""
        self.duplicate = False
        """True if another job already had the `unique` key. The handle then refers to that job."""
        self._backend = backend
        self._decode: Decoder = unchanged
        self._not_kept = ""

    def __repr__(self) -> str:
        return f"JobHandle(queue={self.queue!r}, id={self.id!r})"

    def result(self, timeout: Duration | None = None) -> R:
        """Wait until the job has ended, and return what its task has returned.

        Example::

            @app.task(keep_result=True)
            def add(a: int, b: int) -> int:
                return a + b

            print(add.enqueue(2, 3).result(timeout=10))  # 5

        `timeout` is seconds or a timedelta, and None waits without a limit. A task that calls this
        occupies its worker while it waits, and gets Stopped if it must end.

        Raises:
            TimeoutError: The job has not ended in time. The job itself is not affected.
            JobDead: The job has failed for good.
            JobCancelled: The job was cancelled, or has expired.
            JobGone: The job does not exist, or is not kept any more.
            ResultNotKept: The job has neither `keep_result=True` nor a `retention`.
        """
        warn_of_shared_slots(self.queue)
        return wait_here(self._wait, deadline_of(timeout))

    async def aresult(self, timeout: Duration | None = None) -> R:
        """Like `result`, for asyncio. Cancelling the wait does not cancel the job."""
        warn_of_shared_slots(self.queue)
        return await wait_in_thread(self._wait, timeout, f"job {self.id}")

    def output(self, timeout: Duration | None = None) -> Iterator[OutputPart]:
        """Stream the text that the task writes with `Job.write`, from the start until the job ends.

        This raises the same errors as `result`, and `timeout` applies to the whole loop. A job
        without `keep_result` can be streamed too, if it writes something and the token has the role
        `read`.
        """
        follower, deadline = self._follower(), deadline_of(timeout)
        while not follower.end:
            yield from wait_here(follower.read, deadline)
        if follower.end != "completed":
            self._check_end(self._backend.read(self.queue, self.id) | {"state": follower.end})

    async def aoutput(self, timeout: Duration | None = None) -> AsyncIterator[OutputPart]:
        """Like `output`, for asyncio. Leaving the loop does not cancel the job."""
        follower, deadline = self._follower(), deadline_of(timeout)
        while not follower.end:
            left = None if timeout is None else max(deadline - time.monotonic(), 0)
            for part in await wait_in_thread(follower.read, left, f"job {self.id}"):
                yield part
        if follower.end != "completed":
            job = await in_thread(lambda: self._backend.read(self.queue, self.id))
            self._check_end(job | {"state": follower.end})

    def _follower(self) -> Follower:
        warn_of_shared_slots(self.queue)
        return Follower(self._backend, self.queue, self.id, self._check_kept)

    def state(self) -> JobState:
        """Return the job's current state. Raises JobGone if the job has ended and is not kept."""
        state: JobState = self._backend.read(self.queue, self.id)["state"]
        return state

    async def astate(self) -> JobState:
        """Like `state`, for asyncio."""
        return await in_thread(self.state)

    def progress(self) -> JobProgress | None:
        """Return what the running attempt last reported with `Job.progress`, or None.

        The token needs the role `read`. Raises JobGone if the job has ended and is not kept.
        """
        job = self._backend.read(self.queue, self.id)
        if "kind" not in job:  # the short answer for the role enqueue
            raise Forbidden(f"the progress of job {self.id} needs the role read", 403)
        report = job.get("progress")
        return JobProgress(report["percent"], report["text"]) if report else None

    async def aprogress(self) -> JobProgress | None:
        """Like `progress`, for asyncio."""
        return await in_thread(self.progress)

    def cancel(self) -> bool:
        """Cancel the job, and stop its task if it is running.

        Returns False if the job has already completed or failed for good. Raises JobGone if the job
        has ended and is not kept.
        """
        return self._backend.cancel(self.queue, self.id)

    async def acancel(self) -> bool:
        """Like `cancel`, for asyncio."""
        return await in_thread(self.cancel)

    def reschedule(self, *, delay: Duration | None = None, at: datetime | None = None) -> datetime:
        """Change when a waiting or delayed job runs, and return the new due time.

        Give either `delay`, which counts from now, or `at`. Raises Conflict if the job is running
        or has ended, and JobGone if it is not kept. The token needs the roles `enqueue` and
        `cancel`, or the role `operate`.
        """
        answer = self._backend.reschedule(self.queue, self.id, due_fields(delay, at))
        if warning := answer.get("warning"):
            log.warning("%s", warning)
        return parse_time(answer["due_at"])

    async def areschedule(
        self, *, delay: Duration | None = None, at: datetime | None = None
    ) -> datetime:
        """Like `reschedule`, for asyncio."""
        return await in_thread(lambda: self.reschedule(delay=delay, at=at))

    def retry(self) -> bool:
        """Run a dead job (one that has failed for good) again, with all its attempts.

        Returns False if the job is not dead. Raises JobGone if the job is not kept, and Conflict if
        it must stay dead, for example because another job has its `unique` key. If the answer is
        lost, this raises OutcomeUnknown instead of repeating the call, which could run the work
        twice. The token needs the role `retry` or `operate`.
        """
        return self._backend.retry(self.queue, self.id)

    async def aretry(self) -> bool:
        """Like `retry`, for asyncio."""
        return await in_thread(self.retry)

    def edit(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Change the `payload`, `kind`, `priority` or `queue` of a waiting, delayed or dead job.

        Returns a handle with the job's new queue. The job keeps its id, state and other options, so
        a dead job also needs `retry` to run again. To change the arguments of a task, write
        `payload=task.payload(...)`.

        Raises JobGone if the job is not kept. Raises Conflict if the job is running, completed or
        cancelled, or if the edit would break a guarantee of its flow, `unique` key or `order`. The
        token needs the roles `operate` and `payload`.
        """
        if not (fields := edit_fields(**changes)):
            raise ValueError("the edit is empty: give a payload, a kind, a priority or a queue")
        return self._handle_after(self._backend.edit(self.queue, self.id, fields), changes)

    async def aedit(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Like `edit`, for asyncio."""
        return await in_thread(lambda: self.edit(**changes))

    def copy(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Enqueue a copy of this job, with the same optional changes as `edit`. Return its handle.

        Raises JobGone if the job is not kept, and Conflict if its payload was deleted or another
        job has its `unique` key. If the answer is lost, this raises OutcomeUnknown instead of
        repeating the call, which could run the work twice. The token needs the role `payload`, and
        `enqueue` or `operate`.
        """
        fields = edit_fields(**changes)
        return self._handle_after(self._backend.copy(self.queue, self.id, fields), changes)

    async def acopy(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Like `copy`, for asyncio."""
        return await in_thread(lambda: self.copy(**changes))

    def _handle_after(self, answer: Record, changes: Changes) -> JobHandle[Any]:
        """Return the handle after an edit or a copy. With a new kind, its result is plain JSON."""
        handle: JobHandle[Any] = JobHandle(self._backend, answer["queue"], answer["id"])
        if changes.get("kind") is None:
            handle._decode = self._decode
            handle._not_kept = "" if self.duplicate else self._not_kept
        return handle

    def signal(self, name: str, value: Any = True) -> None:
        """Send the job a named JSON value, which its task receives from `Job.wait_for`.

        A signal that arrives before the job waits is kept. The value must not be None, because
        `wait_for` returns None for a timeout. Raises Conflict if this name already has a different
        value or its wait has timed out, and JobGone if the job has ended.
        """
        name, text = check_name("signal", name), encode(value)
        log_change("signal", name, value, "send plain JSON, unless wait_for has as_type")
        self._backend.signal(self.queue, self.id, name, text)

    async def asignal(self, name: str, value: Any = True) -> None:
        """Like `signal`, for asyncio."""
        await in_thread(lambda: self.signal(name, value))

    def _wait(self, deadline: float, interrupt: Interrupt) -> R:
        self._check_kept()
        job = self._backend.wait(self.queue, self.id, deadline, interrupt)
        self._check_end(job)
        if why := job.get("result_not_kept"):
            raise ResultNotKept(f"job {self.id} keeps no result: {why}")
        result: R = decode_exactly(self._decode, result_of(job), job.get(DIGITS))
        return result

    def _check_kept(self) -> None:
        if self._not_kept:
            raise ResultNotKept(f"job {self.id} keeps no result: {self._not_kept}")

    def _check_end(self, job: Record) -> None:
        """Raise unless the job has completed."""
        last = (job.get("errors") or [job])[0]
        reason, error = last.get("reason", ""), last.get("error", "")
        if job["state"] == "dead":
            raise JobDead(f"job {self.id} is dead: {error or reason}", reason, error)
        if job["state"] == "cancelled":
            how = "has expired" if reason == "expired" else "was cancelled"
            raise JobCancelled(f"job {self.id} {how}")


def handle_of(backend: Backend, job: Request[R], stored: Record) -> JobHandle[R]:
    handle: JobHandle[Any] = JobHandle(backend, job.queue, stored["id"])
    handle.duplicate = stored.get("duplicate", False)
    handle._decode = job._decode_result
    if not job._keeps_result:
        handle._not_kept = "enqueue it with keep_result=True"
    elif stored.get("not_kept"):
        handle._not_kept = "it had the unique key, and has started without keep_result"
    return handle


async def wait_in_thread(
    wait: Callable[[float, Interrupt], T], timeout: Duration | None, what: str
) -> T:
    deadline, interrupt = deadline_of(timeout), Interrupt()
    try:
        waiting = in_wait_thread(lambda: wait(deadline, interrupt))
        limit = None if timeout is None else max(seconds(timeout), 0) + _LATE
        return await asyncio.wait_for(waiting, limit)
    except asyncio.TimeoutError as error:  # before Python 3.11 this is no TimeoutError
        raise TimeoutError(str(error) or f"{what} has not ended") from None
    finally:
        interrupt.set()


def deadline_of(timeout: Duration | None) -> float:
    return math.inf if timeout is None else time.monotonic() + seconds(timeout)
