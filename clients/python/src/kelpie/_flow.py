"""A started flow, as its producer sees it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, TypeAlias
from urllib.parse import urlencode

from ._client import Backend, Record, flow_path, segment
from ._codec import parse_time
from ._errors import APIError
from ._flow_job import FlowJob, flow_job
from ._handle import deadline_of, wait_in_thread
from ._request import Duration
from ._threads import each_in_thread, in_thread
from ._transport import Interrupt
from ._waits import wait_here

FlowState: TypeAlias = Literal["running", "completed", "failed", "cancelled"]


@dataclass(frozen=True, slots=True)
class StepWait:
    """What the oldest open job of a running step waits for, or one that is stuck."""

    job: str
    reason: str
    """For people. It completes the words "It waits for"."""
    since: datetime
    """When the job last advanced."""
    stuck: bool
    advice: str
    """What an operator can do, or empty."""


@dataclass(frozen=True, slots=True)
class StepInfo:
    step: str
    kind: str
    queue: str
    after: list[str]
    state: Literal["blocked", "running", "completed", "failed", "skipped"]
    jobs: int
    completed: int
    failed: int
    waits_for: str
    """Always empty."""
    held: int = 0
    """Those of the failed jobs that wait behind a dead strict job of this flow."""
    skipped: int = 0
    outdated: bool = False
    """It has started after a failure that a retry has taken back."""
    started_at: datetime | None = None
    finished_at: datetime | None = None
    wait: StepWait | None = None
    """Only `FlowHandle.get` sets it, and only with the role read."""


@dataclass(frozen=True, slots=True)
class FlowInfo:
    id: str
    state: FlowState
    started_at: datetime
    finished_at: datetime | None
    steps: list[StepInfo]
    cancelling: bool
    """It was cancelled, and some jobs have not ended yet."""


class FlowHandle:
    """Reads and changes a flow. `App.flow(id)` makes one in another process.

    Its calls raise NotFound if the flow was removed, is no longer kept, or never existed.
    """

    def __init__(self, backend: Backend, id: str) -> None:
        self.id = id
        self._backend = backend
        self._path = flow_path(id)

    def __repr__(self) -> str:
        return f"FlowHandle(id={self.id!r})"

    def get(self) -> FlowInfo:
        """Return the state of the flow and of its steps."""
        return _info(self._backend.request("GET", self._path, None))

    async def aget(self) -> FlowInfo:
        """Like `get`, for asyncio."""
        return await in_thread(self.get)

    def wait(self, timeout: Duration | None = None) -> FlowInfo:
        """Return the flow when it has ended, also if it has failed. Raise TimeoutError before."""
        return wait_here(self._wait, deadline_of(timeout))

    async def async_wait(self, timeout: Duration | None = None) -> FlowInfo:
        """Like `wait`, for asyncio. Cancelling the wait does not cancel the flow."""
        return await wait_in_thread(self._wait, timeout, f"flow {self.id}")

    def jobs(self, step: str, *, failed: bool = False) -> Iterator[FlowJob]:
        """Yield the jobs of a step in order, or only the failed ones. They are read in pages."""
        for page in self._job_pages(step, failed):
            yield from page

    def ajobs(self, step: str, *, failed: bool = False) -> AsyncIterator[FlowJob]:
        """Like `jobs`, for asyncio."""
        return each_in_thread(self._job_pages(step, failed))

    def retry(self) -> bool:
        """Run the failed jobs again. Return False if the flow has completed or is cancelled."""
        return self._change("POST", "/retry", "/problems/wrong-state")

    async def aretry(self) -> bool:
        """Like `retry`, for asyncio."""
        return await in_thread(self.retry)

    def skip(self, step: str, index: int | None = None) -> bool:
        """Give up the failed jobs of a step, or one of them. Return False if there is none."""
        query = "" if index is None else "?" + urlencode({"index": index})
        return self._change("POST", f"/steps/{segment(step)}/skip{query}", "/problems/wrong-state")

    async def askip(self, step: str, index: int | None = None) -> bool:
        """Like `skip`, for asyncio."""
        return await in_thread(lambda: self.skip(step, index))

    def retry_outdated(self) -> None:
        """Retry, and run the outdated steps again. Raise Conflict if there is nothing to run."""
        self._backend.request("POST", self._path + "/retry?outdated=true", None)

    async def aretry_outdated(self) -> None:
        """Like `retry_outdated`, for asyncio."""
        await in_thread(self.retry_outdated)

    def cancel(self) -> bool:
        """Cancel the jobs, and start no more steps. Return False if the flow has completed."""
        return self._change("POST", "/cancel", "/problems/wrong-state")

    async def acancel(self) -> bool:
        """Like `cancel`, for asyncio."""
        return await in_thread(self.cancel)

    def remove(self) -> bool:
        """Remove the flow and free its id; False if it is gone. Raise Conflict while it runs."""
        return self._change("DELETE", "", "/problems/not-found")

    async def aremove(self) -> bool:
        """Like `remove`, for asyncio."""
        return await in_thread(self.remove)

    def _change(self, method: str, suffix: str, expected: str) -> bool:
        """Return False for a refusal of the expected type."""
        try:
            self._backend.request(method, self._path + suffix, None)
        except APIError as error:
            if error.problem.get("type") != expected:
                raise
            return False
        return True

    def _wait(self, deadline: float, interrupt: Interrupt) -> FlowInfo:
        return _info(self._backend.wait_flow(self.id, deadline, interrupt))

    def _job_pages(self, step: str, failed: bool) -> Iterator[list[FlowJob]]:
        path = f"{self._path}/steps/{segment(step)}"
        for page in _pages(self._backend, path, {"failed": "true" if failed else None}):
            yield [flow_job(job) for job in page["jobs"]]


def flow_pages(backend: Backend, state: FlowState | None) -> Iterator[list[FlowInfo]]:
    for page in _pages(backend, "/v1/flows", {"state": state}):
        yield [_info(flow) for flow in page["flows"]]


def _pages(backend: Backend, path: str, query: dict[str, Any]) -> Iterator[Record]:
    while True:
        given = urlencode({name: value for name, value in query.items() if value})
        page = backend.request("GET", f"{path}?{given}", None)
        yield page
        if not page.get("next"):
            return
        query["cursor"] = page["next"]


def _time(record: Record, name: str) -> datetime | None:
    return parse_time(record[name]) if record.get(name) else None


def _step_wait(wait: Record) -> StepWait:
    since = parse_time(wait["since"])
    return StepWait(wait["job"], wait["for"], since, wait["stuck"], wait.get("advice", ""))


def _info(flow: Record) -> FlowInfo:
    steps = [
        StepInfo(
            step=step["step"],
            kind=step["kind"],
            queue=step["queue"],
            after=step["after"],
            state=step["state"],
            jobs=step["jobs"],
            completed=step["completed"],
            failed=step["failed"],
            waits_for=step["waits_for"],
            outdated=step.get("outdated", False),
            held=step.get("held", 0),
            skipped=step.get("skipped", 0),
            started_at=_time(step, "started_at"),
            finished_at=_time(step, "finished_at"),
            wait=_step_wait(step["wait"]) if step.get("wait") else None,
        )
        for step in flow["steps"]
    ]
    started, cancelling = parse_time(flow["started_at"]), flow.get("cancelling", False)
    finished = _time(flow, "finished_at")
    return FlowInfo(flow["id"], flow["state"], started, finished, steps, cancelling)
