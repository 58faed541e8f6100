"""Helpers that run the jobs of an App in a test, without a worker.

`Jobs` starts a real Kelpie server, so all of Kelpie's rules apply. `Recorder` needs no server, and
keeps jobs in memory. Its jobs go through the real encoding, middleware and hooks, but it does not
imitate unique keys, ids, priorities, timeouts, schedules or the rules of groups. It records flows,
but does not run them.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import threading
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from ._app import App
from ._attempt import STOPPED, Outcome, arun, run
from ._client import Record
from ._request import Request, check_request, tagged
from ._step import Names, step_names
from ._task import Handler
from ._testing.attempt import Attempt, attempts_of, deliver, new_attempt, settle_all
from ._testing.jobs import Jobs
from ._testing.many import run_many
from ._testing.memory import Memory
from ._testing.overlap import run_together
from ._testing.recorded import RecordedJob

__all__ = ["Jobs", "RecordedJob", "Recorder"]


class Recorder:
    """An in-memory stand-in for Kelpie: it records an App's jobs, and runs them when you ask.

    Example::

        with Recorder(app) as recorder:
            welcome.enqueue("ada@example.com")
            recorder.drain()
        assert recorder.jobs[0].state == "completed"

    Args:
        app: The App whose jobs are recorded within the `with` block.
        twice: Check that tasks are idempotent. Each attempt that completes runs again, with a
            higher `Job.fence` and its saved values, as if its result were lost. Only the second run
            counts. The first save of each name is lost too, so the function of a `once` runs twice.
            Jobs with one attempt run once. In this mode, ids and idempotency keys also reject a
            second job, as on a real server.
    """

    def __init__(self, app: App, *, twice: bool = False) -> None:
        self.jobs: list[RecordedJob] = []
        """All jobs that were enqueued, in order, including the jobs that have ended."""
        self.schedules: dict[str, dict[str, Any]] = {}
        """The recorded schedules, by name."""
        self.flows: dict[str, list[dict[str, Any]]] = {}
        """For the id of each started flow, its steps and payloads as parsed JSON lines."""
        self._app = app
        self._twice = twice
        self._keys: dict[tuple[str, str], str] = {}  # the id for a queue and an idempotency key
        self._dropped: dict[int, set[str]] = {}  # for each job, the names of its lost saves
        self._fences = itertools.count(1)
        self._lock = threading.Lock()  # for the enqueues of attempts that overlap
        self._overlap = False  # whether the running drain has the option `overlap`
        self._active: list[RecordedJob] = []

    def __enter__(self) -> Recorder:
        self._previous, self._app._backend = self._app._backend, Memory(self)
        return self

    def __exit__(self, *error: object) -> None:
        self._app._backend = self._previous

    def enqueue_step(
        self,
        step: str,
        request: Request[Any],
        *,
        inputs: Mapping[str, Iterable[Any]] | None = None,
        adds_to: Names = (),
    ) -> RecordedJob:
        """Record one job as a step of a flow, to test that step alone. `drain` runs the job.

        `inputs` maps the name of each earlier step to the results of its jobs, as in
        `inputs={"resize": [3, 4]}`. An exception among the results stands for a failed job. The id
        of the flow is "test".
        """
        check_request(request)
        Memory(self).enqueue(tagged(request, self._app._hooks.on_enqueue))
        job = self.jobs[-1]
        job.step, job.adds_to = step, step_names(adds_to)
        for name, results in (inputs or {}).items():
            job.inputs[name] = [_input(name, *one) for one in enumerate(results)]
        return job

    def time_out_waits(self) -> None:
        """Let each `Job.wait_for` that is waiting time out. The next `drain` runs those jobs."""
        for job in self.jobs:
            if job.waits_for:
                deliver(job, job.waits_for, None)

    def drain(
        self, *, raise_errors: bool = True, interrupt_at: int | None = None, overlap: bool = False
    ) -> None:
        """Run the recorded jobs of the app's tasks, and the jobs that they enqueue.

        The app's lifespans run around the jobs. `def` tasks run in this thread, unless the app has
        async middleware or error hooks. Delays are skipped, and retries follow at once. But a job
        that is snoozed or enqueued with a delay during this call waits for the next `drain`.

        Args:
            raise_errors: If a job fails for good, raise its error.
            interrupt_at: End each task after this many saves, as if its worker shut down. The job
                resumes in the next `drain`.
            overlap: Run a stale attempt with a lower `Job.fence` beside each attempt, as can happen
                when a job was given to another worker. The saves and the outcome of the stale
                attempt do not count. `def` tasks then run in two new threads, and async tasks on
                one event loop. Jobs with one attempt run alone. Ids and idempotency keys reject a
                second job.
        """
        hooks = self._app._hooks
        with self._draining(overlap), contextlib.closing(asyncio.new_event_loop()) as loop:
            lifespan = hooks.async_lifespan()
            loop.run_until_complete(lifespan.__aenter__())
            try:
                for handler, jobs, stale in self._attempts(interrupt_at):
                    if stale or handler.is_async or hooks.need_loop:
                        outcomes = loop.run_until_complete(self._arun(handler, jobs, stale))
                    else:
                        outcomes = [run(hooks, handler, jobs[0])]
                    settle_all(jobs, outcomes, raise_errors)
            finally:
                loop.run_until_complete(lifespan.__aexit__(None, None, None))

    async def adrain(
        self, *, raise_errors: bool = True, interrupt_at: int | None = None, overlap: bool = False
    ) -> None:
        """Like `drain`, on the running event loop. `def` tasks run in a thread."""
        with self._draining(overlap):
            async with self._app._hooks.async_lifespan():
                for handler, jobs, stale in self._attempts(interrupt_at):
                    settle_all(jobs, await self._arun(handler, jobs, stale), raise_errors)

    @contextlib.contextmanager
    def _draining(self, overlap: bool) -> Iterator[None]:
        self._overlap = overlap
        try:
            with self._app._hooks.lifespan():
                yield
        finally:
            self._overlap, self._active = False, []

    async def _arun(
        self, handler: Handler, jobs: list[Attempt], stale: list[Attempt]
    ) -> list[Outcome]:
        hooks = self._app._hooks
        if handler.many:
            calls = run_many(hooks, handler, stale), run_many(hooks, handler, jobs)
            return (await asyncio.gather(*calls))[1]
        if stale:
            return [await run_together(hooks, handler, jobs[0], stale[0])]
        return [await arun(hooks, handler, jobs[0])]

    def _stale_attempt(self, recorded: RecordedJob, handler: Handler) -> Attempt | None:
        if not self._overlap or attempts_of(recorded, handler) == 1:
            return None
        stale = new_attempt(replace(recorded, log=[]), handler, next(self._fences))
        stale.is_lost = True
        return stale

    def _attempts(
        self, interrupt_at: int | None
    ) -> Iterator[tuple[Handler, list[Attempt], list[Attempt]]]:
        """Yield the attempts of each call, and the stale attempts beside them."""
        if interrupt_at is not None and interrupt_at < 1:
            raise ValueError(f"interrupt_at {interrupt_at}: must be at least 1")
        handlers = self._app._handlers
        for recorded in self.jobs:
            if recorded.state == "delayed" and recorded.kind in handlers and not recorded.waits_for:
                recorded.state = "waiting"
        moved: set[int] = set()
        repeats: set[int] = set()  # jobs whose next run is the second one of `twice`

        def is_ready(job: RecordedJob) -> bool:
            return job.state == "waiting" and job.kind in handlers and id(job) not in moved

        while any(map(is_ready, self.jobs)):  # a handler may signal an earlier job
            for recorded in self.jobs:  # handlers add to it
                while is_ready(recorded):
                    handler, due = handlers[recorded.kind], [recorded]
                    if handler.many:
                        alike = (one for one in self.jobs if one.kind == handler.kind)
                        due = list(itertools.islice(filter(is_ready, alike), handler.many))
                    stale = [job for one in due if (job := self._stale_attempt(one, handler))]
                    jobs = [self._attempt(one, handler, id(one) in repeats) for one in due]
                    for job in jobs:
                        job.saves_left = interrupt_at or math.inf
                    self._active = due
                    yield handler, jobs, stale
                    for job in jobs:
                        if not job.is_lost:
                            (repeats.add if job.must_repeat else repeats.discard)(id(job.recorded))
                        if job._ending == STOPPED:
                            moved.add(id(job.recorded))

    def _attempt(self, recorded: RecordedJob, handler: Handler, is_repeat: bool) -> Attempt:
        job = new_attempt(recorded, handler, next(self._fences))
        job.counts = is_repeat or not self._twice or job.max_attempts == 1
        if self._twice and job.max_attempts != 1:
            job.dropped = self._dropped.setdefault(id(recorded), set())
        return job


def _input(step: str, index: int, result: Any) -> Record:
    job = {"step": step, "index": index, "id": f"{step}:{index}"}
    if isinstance(result, BaseException):
        return job | {"state": "failed", "error": str(result)}
    return job | {"state": "completed", "result": result}
