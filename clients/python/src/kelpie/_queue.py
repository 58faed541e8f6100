"""Lets a program operate a queue: count its jobs, pause or limit it, and retry its dead jobs.

The nodes apply each change, so it holds for all workers of the queue and not only for this process.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ._client import Backend, Record
from ._errors import Conflict, OutcomeUnknown
from ._request import check_name
from ._threads import in_thread

_RETRY_ROUNDS = 5


@dataclass(frozen=True, slots=True)
class QueueCounts:
    """How many jobs a queue contains in each state, and whether it is paused or limited."""

    waiting: int = 0
    """Jobs that are due, and have not started."""
    delayed: int = 0
    """Jobs that are due later."""
    active: int = 0
    """Jobs that are running."""
    dead: int = 0
    """Jobs that have failed for good."""
    paused: bool = False
    limit: int = 0
    """How many jobs may run at a time. 0 means no limit."""


@dataclass(frozen=True, slots=True)
class Retried:
    """The outcome of `QueueHandle.retry_dead`."""

    done: int
    """How many jobs will run again."""
    failed: int
    """How many jobs could not be retried.

    Such a job has expired, another job has its `unique` key, or its flow is gone.
    """


class QueueHandle:
    """Inspects and controls a queue. Get it with `App.queue(name)`.

    The token needs the role `read` for `counts`, and `operate` for the other calls. A queue is
    created by its first job, worker or limit. Before that, all calls but `limit` raise NotFound.
    """

    def __init__(self, backend: Backend, name: str) -> None:
        self.name = check_name("queue", name)
        self._backend = backend
        self._path = f"/v1/queues/{name}"

    def __repr__(self) -> str:
        return f"QueueHandle(name={self.name!r})"

    def counts(self) -> QueueCounts:
        """Return the number of jobs in each state. Raises NotFound for an unused queue."""
        queue = self._backend.request("GET", self._path, None)
        return QueueCounts(**{name: queue[name] for name in QueueCounts.__dataclass_fields__})

    async def acounts(self) -> QueueCounts:
        """Like `counts`, for asyncio."""
        return await in_thread(self.counts)

    def pause(self) -> None:
        """Stop starting the queue's jobs, until `resume`. Running jobs go on."""
        self._change(paused=True)

    async def apause(self) -> None:
        """Like `pause`, for asyncio."""
        await in_thread(self.pause)

    def resume(self) -> None:
        """Let the jobs of a paused queue start again."""
        self._change(paused=False)

    async def aresume(self) -> None:
        """Like `resume`, for asyncio."""
        await in_thread(self.resume)

    def limit(self, active: int) -> None:
        """Let at most `active` jobs of the queue run at a time, across all workers.

        0 removes the limit. The queue is created if it does not exist.
        """
        self._change(limit=active, create=True)

    async def alimit(self, active: int) -> None:
        """Like `limit`, for asyncio."""
        await in_thread(lambda: self.limit(active))

    def retry_dead(self, *, kind: str | None = None) -> Retried:
        """Run the queue's dead jobs (jobs that have failed for good) again, with all their
        attempts.

        With `kind`, only jobs of that type are retried. Raises OutcomeUnknown if the call could not
        get through all jobs. Then call it again.
        """
        selection = {} if kind is None else {"kind": check_name("kind", kind)}
        path, done, cause = f"{self._path}/dead/retry", 0, ""
        for _ in range(_RETRY_ROUNDS):
            count = self._backend.request("POST", path, selection, may_repeat=True)["jobs"]
            if not count:
                return Retried(done, 0)
            # a node refuses the call if more jobs match than expected
            expected = selection | {"expect": count}
            try:
                answer: Record = self._backend.request("POST", path, expected, may_repeat=True)
            except Conflict as error:
                if error.problem.get("type") != "/problems/count-changed":
                    raise
                cause = error.detail
                continue
            done += answer["done"]
            if answer["complete"]:
                return Retried(done, answer["failed"])
            cause = answer["error"]
        some = "1 job was" if done == 1 else f"{done} jobs were"
        raise OutcomeUnknown(f"{some} retried, but not all; repeat the call: {cause}")

    async def aretry_dead(self, *, kind: str | None = None) -> Retried:
        """Like `retry_dead`, for asyncio."""
        return await in_thread(lambda: self.retry_dead(kind=kind))

    def _change(self, **fields: Any) -> None:
        self._backend.request("PATCH", self._path, fields)
