"""Runs the jobs of an App in a test.

`Jobs` has all rules of a node, since it starts the packaged server. `Recorder` needs no server. Its
jobs pass the real encoding, middleware and hooks, but it does not imitate unique keys, ids,
priorities, timeouts, schedules and the rules of groups. It records a flow, and does not run it.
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
    """Within `with Recorder(app) as recorder:`, the app stores its jobs in `recorder.jobs`.

    Args:
        twice: Run each attempt that completes again, with a higher fence and its saved values, as
            if its result were lost. Only the second run counts. The first save of each name is lost
            too, so the function of `once` runs twice. Jobs with one attempt run once. Ids and
            idempotency keys refuse a second job, as on a node.
    """

    def __init__(self, app: App, *, twice: bool = False) -> None:
        self.jobs: list[RecordedJob] = []
        self.schedules: dict[str, dict[str, Any]] = {}
        self.flows: dict[str, list[dict[str, Any]]] = {}
        """The lines of the flow file of each started flow, by its id."""
        self._app = app
        self._twice = twice
        self._keys: dict[tuple[str, str], str] = {}  # the id for a queue and an idempotency key
        self._dropped: dict[int, set[str]] = {}  # for each job, the names of its lost saves
        self._fences = itertools.count(1)
        self._lock = threading.Lock()  # for the enqueues of attempts that overlap
        self._overlap = False  # of the running drain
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
        """Record a job of a step in the flow "test". `drain` runs it.

        `inputs` has the results of each step. An exception among them stands for a failed job.
        """
        check_request(request)
        Memory(self).enqueue(tagged(request, self._app._hooks.on_enqueue))
        job = self.jobs[-1]
        job.step, job.adds_to = step, step_names(adds_to)
        for name, results in (inputs or {}).items():
            job.inputs[name] = [_input(name, *one) for one in enumerate(results)]
        return job

    def time_out_waits(self) -> None:
        """Let the timeout of each job pass that waits for a signal. `drain` runs these jobs."""
        for job in self.jobs:
            if job.waits_for:
                deliver(job, job.waits_for, None)

    def drain(
        self, *, raise_errors: bool = True, interrupt_at: int | None = None, overlap: bool = False
    ) -> None:
        """Run all jobs of the app's tasks, and those that they enqueue, within its lifespans.

        Plain handlers run in this thread, unless the app has async middleware or error hooks.
        Delays are skipped and retries follow at once. Jobs that are snoozed or enqueued with a
        delay meanwhile wait for the next drain. The error of a dead job is raised.

        With `interrupt_at`, a handler ends after so many saves, as if its worker stopped. Its job
        goes on in the next drain.

        With `overlap`, a stale attempt with a lower fence runs beside each attempt. Its saves and
        its outcome do not count. Plain handlers then run in two new threads, and async ones on one
        event loop. Jobs with one attempt run alone. Ids and idempotency keys refuse a second job.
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
        """Like `drain`, on the running event loop. Plain handlers run in a thread."""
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
