"""A stored job, as its producer sees it."""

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


@dataclass(frozen=True, slots=True)
class JobProgress:
    percent: float
    text: str


class JobHandle(Generic[R]):
    """Waits for a job, or changes it. `App.job(queue, id)` makes one elsewhere."""

    __slots__ = ("_backend", "_decode", "_not_kept", "duplicate", "id", "queue")

    def __init__(self, backend: Backend, queue: str, id: str) -> None:
        self.queue = queue
        self.id = id
        self.duplicate = False
        """Another job had the unique key, and this handle is that of the other job."""
        self._backend = backend
        self._decode: Decoder = unchanged
        self._not_kept = ""

    def __repr__(self) -> str:
        return f"JobHandle(queue={self.queue!r}, id={self.id!r})"

    def result(self, timeout: Duration | None = None) -> R:
        """Wait for the end of the job, and return what its handler has returned.

        Raises JobDead, JobCancelled, JobGone, ResultNotKept or TimeoutError. A handler keeps its
        slot while it waits, and gets Stopped if it must end.
        """
        warn_of_shared_slots(self.queue)
        return wait_here(self._wait, deadline_of(timeout))

    async def aresult(self, timeout: Duration | None = None) -> R:
        """Like `result`, for asyncio. Cancelling the wait does not cancel the job."""
        warn_of_shared_slots(self.queue)
        return await wait_in_thread(self._wait, timeout, f"job {self.id}")

    def output(self, timeout: Duration | None = None) -> Iterator[OutputPart]:
        """Yield what the handler writes, from its start until the job ends.

        It raises what `result` raises. The timeout is for the whole loop. A job without
        keep_result can be followed too, if it writes something and the token has the role read.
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
        """Return the state without waiting. Raises JobGone if the job has ended and is not kept."""
        state: JobState = self._backend.read(self.queue, self.id)["state"]
        return state

    async def astate(self) -> JobState:
        """Like `state`, for asyncio."""
        return await in_thread(self.state)

    def progress(self) -> JobProgress | None:
        """Return the last report of the running attempt, or None. The token needs the role read.

        Raises JobGone like `state`.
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
        """Cancel the job, and stop its handler. Return False if it has completed or is dead.

        Raises JobGone if the job has ended and is not kept.
        """
        return self._backend.cancel(self.queue, self.id)

    async def acancel(self) -> bool:
        """Like `cancel`, for asyncio."""
        return await in_thread(self.cancel)

    def reschedule(self, *, delay: Duration | None = None, at: datetime | None = None) -> datetime:
        """Make a waiting or delayed job due after `delay` or at `at`, and return that time.

        Raises Conflict if the job runs or has ended, and JobGone if it is not kept. The token
        needs the roles enqueue and cancel, or operate.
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
        """Give a dead job its attempts again. Return False if it is not dead.

        Raises JobGone like `state`, and Conflict if the job must stay dead, as when its unique
        key is taken. After a lost answer it raises OutcomeUnknown, and does not repeat the call.
        The token needs the role retry or operate.
        """
        return self._backend.retry(self.queue, self.id)

    async def aretry(self) -> bool:
        """Like `retry`, for asyncio."""
        return await in_thread(self.retry)

    def edit(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Change the `payload`, `kind`, `priority` or `queue` of a waiting, delayed or dead job.

        It returns the job's handle for the new queue. The job keeps its id, state and options, so
        a dead one also needs `retry`. For a task, write `payload=task.payload(...)`. Raises JobGone
        like `state`, and Conflict if the job runs or has ended, or if the edit would break a
        promise of its flow, unique key or order. The token needs the roles operate and payload.
        """
        if not (fields := edit_fields(**changes)):
            raise ValueError("the edit is empty: give a payload, a kind, a priority or a queue")
        return self._handle_after(self._backend.edit(self.queue, self.id, fields), changes)

    async def aedit(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Like `edit`, for asyncio."""
        return await in_thread(lambda: self.edit(**changes))

    def copy(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Enqueue a new job like this one, with changes as in `edit`, and return its handle.

        Raises JobGone like `state`, and Conflict if the payload is deleted or another job has the
        unique key. After a lost answer it raises OutcomeUnknown, and does not repeat the call.
        The token needs the role payload, and enqueue or operate.
        """
        fields = edit_fields(**changes)
        return self._handle_after(self._backend.copy(self.queue, self.id, fields), changes)

    async def acopy(self, **changes: Unpack[Changes]) -> JobHandle[Any]:
        """Like `copy`, for asyncio."""
        return await in_thread(lambda: self.copy(**changes))

    def _handle_after(self, answer: Record, changes: Changes) -> JobHandle[Any]:
        """The result of another kind is plain JSON."""
        handle: JobHandle[Any] = JobHandle(self._backend, answer["queue"], answer["id"])
        if changes.get("kind") is None:
            handle._decode = self._decode
            handle._not_kept = "" if self.duplicate else self._not_kept
        return handle

    def signal(self, name: str, value: Any = True) -> None:
        """Send the job a signal, before or while it waits for it. The value must not be None.

        Raises Conflict if the name has another value or has timed out, and JobGone if the job has
        ended.
        """
        self._backend.signal(self.queue, self.id, check_name("signal", name), encode(value))
        log_change("signal", name, value, "send plain JSON, unless wait_for has as_type")

    async def asignal(self, name: str, value: Any = True) -> None:
        """Like `signal`, for asyncio."""
        await in_thread(lambda: self.signal(name, value))

    def _wait(self, deadline: float, interrupt: Interrupt) -> R:
        self._check_kept()
        job = self._backend.wait(self.queue, self.id, deadline, interrupt)
        self._check_end(job)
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
    handle._decode = job.decode_result
    if not job.keeps_result:
        handle._not_kept = "set keep_result=True for its task"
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
