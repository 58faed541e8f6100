"""Runs the jobs of an App in a test.

`Jobs` has all rules of a node, since it starts the packaged server. `Recorder` needs no server. Its
jobs pass the real encoding, middleware and hooks, but it does not imitate unique keys, ids,
priorities, timeouts, schedules and the rules of groups. It records a flow, and does not run it.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import math
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any
from urllib.parse import unquote

from ._app import App
from ._attempt import STOPPED, Outcome, arun, run
from ._client import ENDED, FlowFile, Record
from ._codec import as_json, encode
from ._errors import BadInput, Conflict, FlowExists, JobExists, JobGone, KelpieError, TooLarge
from ._job import Job, Progress
from ._request import Request, check_request, tagged
from ._resume import Resume
from ._saved import MAX_NAMES, MAX_SIZE
from ._step import Names, step_names
from ._task import Handler
from ._testing.jobs import Jobs
from ._testing.recorded import RecordedJob
from ._transport import Interrupt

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

    def __enter__(self) -> Recorder:
        self._previous, self._app._backend = self._app._backend, _Memory(self)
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
        _Memory(self).enqueue(tagged(request, self._app._hooks.on_enqueue))
        job = self.jobs[-1]
        job.step, job.adds_to = step, step_names(adds_to)
        for name, results in (inputs or {}).items():
            job.inputs[name] = [_input(name, *one) for one in enumerate(results)]
        return job

    def time_out_waits(self) -> None:
        """Let the timeout of each job pass that waits for a signal. `drain` runs these jobs."""
        for job in self.jobs:
            if job.waits_for:
                _deliver(job, job.waits_for, None)

    def drain(self, *, raise_errors: bool = True, interrupt_at: int | None = None) -> None:
        """Run all jobs of the app's tasks, and those that they enqueue, within its lifespans.

        Plain handlers run in this thread, unless the app has async middleware or error hooks.
        Delays are skipped and retries follow at once. Jobs that are snoozed or enqueued with a
        delay meanwhile wait for the next drain. The error of a dead job is raised.

        With `interrupt_at`, a handler ends after so many saves, as if its worker stopped. Its job
        goes on in the next drain.
        """
        hooks = self._app._hooks
        with hooks.lifespan(), contextlib.closing(asyncio.new_event_loop()) as loop:
            lifespan = hooks.async_lifespan()
            loop.run_until_complete(lifespan.__aenter__())
            try:
                for recorded, handler, job in self._attempts(interrupt_at):
                    if handler.is_async or hooks.need_loop:
                        outcome = loop.run_until_complete(arun(hooks, handler, job))
                    else:
                        outcome = run(hooks, handler, job)
                    _settle(recorded, job, outcome, raise_errors)
            finally:
                loop.run_until_complete(lifespan.__aexit__(None, None, None))

    async def adrain(self, *, raise_errors: bool = True, interrupt_at: int | None = None) -> None:
        """Like `drain`, on the running event loop. Plain handlers run in a thread."""
        hooks = self._app._hooks
        with hooks.lifespan():
            async with hooks.async_lifespan():
                for recorded, handler, job in self._attempts(interrupt_at):
                    _settle(recorded, job, await arun(hooks, handler, job), raise_errors)

    def _attempts(
        self, interrupt_at: int | None
    ) -> Iterator[tuple[RecordedJob, Handler, _Attempt]]:
        if interrupt_at is not None and interrupt_at < 1:
            raise ValueError(f"interrupt_at {interrupt_at}: must be at least 1")
        handlers = self._app._handlers
        for recorded in self.jobs:
            if recorded.state == "delayed" and recorded.kind in handlers and not recorded.waits_for:
                recorded.state = "waiting"
        moved: set[int] = set()

        def is_ready(job: RecordedJob) -> bool:
            return job.state == "waiting" and job.kind in handlers and id(job) not in moved

        while any(map(is_ready, self.jobs)):  # a handler may signal an earlier job
            for recorded in self.jobs:  # handlers add to it
                is_repeat = False
                while is_ready(recorded):
                    handler = handlers[recorded.kind]
                    job = _lease(recorded, handler, next(self._fences))
                    job.recorded, job.saves_left = recorded, interrupt_at or math.inf
                    job.counts = is_repeat or not self._twice or job.max_attempts == 1
                    if self._twice and job.max_attempts != 1:
                        job.dropped = self._dropped.setdefault(id(recorded), set())
                    yield recorded, handler, job
                    is_repeat = is_repeat if job.is_lost else job.must_repeat
                    if job._ending == STOPPED:
                        moved.add(id(recorded))


class _Attempt(Job):
    """Answers in place of POST /v1/lease/saved."""

    _is_test = True
    recorded: RecordedJob
    saves_left: float
    counts: bool  # if it completes
    must_repeat = False
    dropped: set[str] | None = None
    is_lost = False  # a save was dropped, so nothing more of this run counts

    def _new_resume(self) -> Resume:
        return Resume(self, lambda request, _: self._answer(request))

    def _interrupts_test(self) -> bool:
        self.saves_left -= 1
        return self.saves_left <= 0 and self.max_attempts != 1

    def _answer(self, request: dict[str, Any]) -> Record:
        job = self.recorded
        if job.state == "cancelled":
            return {"status": "cancelled"}
        if "name" not in request:
            saved = as_json(job.saved | job.signals)
            return {"status": "ok", "saved": saved, "signals": list(job.signals)}
        if self.dropped is not None and not self.is_lost and request["name"] not in self.dropped:
            self.dropped.add(request["name"])
            self.is_lost = True
        if self.is_lost:
            return {"status": "lost"}
        if request["name"] in job.signals:
            raise BadInput("the name is used for both a value and a signal", 422)
        job.saved = _within_limits(job.saved | {request["name"]: request["value"]}, job.signals)
        return {"status": "ok"}


def _within_limits(values: dict[str, Any], others: dict[str, Any]) -> dict[str, Any]:
    if len(values) + len(others) > MAX_NAMES:
        raise BadInput("a job has at most 200 names", 422)
    if sum(len(encode(value)) for value in values.values()) > MAX_SIZE:
        raise TooLarge("a job has at most 64 KiB of values, and 64 KiB of signals", 413)
    return values


def _deliver(job: RecordedJob, name: str, value: Any) -> None:
    job.signals = _within_limits(job.signals | {name: value}, job.saved)
    if job.waits_for == name:
        job.state, job.waits_for = "waiting", None


def _input(step: str, index: int, result: Any) -> Record:
    job = {"step": step, "index": index, "id": f"{step}:{index}"}
    if isinstance(result, BaseException):
        return job | {"state": "failed", "error": str(result)}
    return job | {"state": "completed", "result": result}


def _lease(recorded: RecordedJob, handler: Handler, fence: int) -> _Attempt:
    def report(lease: str, progress: Progress | None, line: str | None) -> None:
        if progress:
            recorded.progress = progress["percent"], progress["text"]
        if line is not None:
            recorded.log.append(line)

    def read_inputs(request: dict[str, str]) -> Record:
        steps = [request["step"]] if "step" in request else list(recorded.inputs)
        if steps[0] not in recorded.inputs:
            raise BadInput(f"step {steps[0]} is not in the inputs of step {recorded.step}")
        jobs = [job for step in steps for job in recorded.inputs[step]]
        return {"inputs": json.loads(encode(jobs))}

    now, group = datetime.now(timezone.utc), recorded.options.get("group")
    timeout = timedelta(milliseconds=int(recorded.options.get("timeout", "1800000ms")[:-2]))
    fields = {
        "id": recorded.id,
        "kind": recorded.kind,
        "queue": recorded.queue,
        "group": None if group == "-" else group,
        "order": recorded.options.get("order"),
        "meta": recorded.meta,
        "flow": recorded.step and "test",
        "step": recorded.step,
        "inputs": bool(recorded.inputs),
        "adds_to": recorded.adds_to,
        "attempt": len(recorded.errors) + 1,
        "max_attempts": handler.attempts_of(recorded.options.get("max_attempts", 3)),
        "due_at": now.isoformat(),
        "deadline": (now + timeout).isoformat(),
        "lease": str(fence),
        "fence": fence,
        "traceparent": recorded.traceparent,
        "payload": json.loads(json.dumps(recorded.payload)),  # a handler may change it
    }
    return _Attempt(fields, report, read_inputs)


def _settle(recorded: RecordedJob, job: _Attempt, outcome: Outcome, raise_errors: bool) -> None:
    settlement = json.loads(outcome.settlement or b"{}")
    recorded.hold = job._hold
    if isinstance(outcome.error, KeyboardInterrupt | asyncio.CancelledError):
        raise outcome.error
    if recorded.state == "cancelled" or job.is_lost:
        return
    if outcome.error:
        recorded.errors.append(outcome.error)
        if settlement["outcome"] == "dead" or job.attempt >= job.max_attempts:
            recorded.state = "dead"
            if raise_errors:
                raise outcome.error
    elif settlement["outcome"] == "released":
        recorded.interruptions += 1
    elif settlement["outcome"] == "snoozed":
        if settlement.get("signal") not in recorded.signals:
            recorded.state, recorded.waits_for = "delayed", settlement.get("signal")
    elif not job.counts:
        job.must_repeat = True
    else:
        recorded.state, recorded.result = "completed", settlement.get("result")
        recorded.added = [(one["step"], one["payload"]) for one in settlement.get("add", ())]


class _Memory:
    """The Backend of an app while it has a Recorder."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    def enqueue(self, job: Request[Any], batch_key: str | None = None) -> Record:
        recorder, options = self._recorder, json.loads(job.body)
        key = job.idempotency_key or batch_key
        if recorder._twice:  # these are how a handler enqueues only once
            if job.id and any((old.queue, old.id) == (job.queue, job.id) for old in recorder.jobs):
                raise JobExists(f"job {job.id} exists", 409)
            if key and (job.queue, key) in recorder._keys:
                return {"id": recorder._keys[job.queue, key], "existed": True}
        recorded = RecordedJob(
            id=job.id or str(uuid.uuid4()),
            kind=options.pop("kind"),
            queue=options.pop("queue"),
            payload=options.pop("payload", None),
            options=options,
            traceparent=job.traceparent,
            meta=dict(job.meta),
            state="delayed" if "delay" in options or "at" in options else "waiting",
        )
        recorder.jobs.append(recorded)
        if key and not job.id:
            recorder._keys[job.queue, key] = recorded.id
        return {"id": recorded.id}

    async def aenqueue(self, job: Request[Any]) -> Record:
        return self.enqueue(job)

    def enqueue_many(
        self, jobs: Sequence[Request[Any]], key: str | None
    ) -> list[Record | KelpieError]:
        outcomes: list[Record | KelpieError] = []
        for n, job in enumerate(jobs):
            try:
                outcomes.append(self.enqueue(job, key and f"{key} {n}"))
            except JobExists as error:
                outcomes.append(error)
        return outcomes

    def wait(self, queue: str, id: str, deadline: float, interrupt: Interrupt) -> Record:
        job = self._find(queue, id)
        if job.state not in ENDED:
            raise TimeoutError(f"job {id} is {job.state}: call drain() first")
        errors = [{"error": f"{type(error).__name__}: {error}"} for error in reversed(job.errors)]
        return {"state": job.state, "result": job.result, "errors": errors}

    def read(self, queue: str, id: str) -> Record:
        job = self._find(queue, id)
        return {"kind": job.kind, "state": job.state}

    def cancel(self, queue: str, id: str) -> bool:
        job = self._find(queue, id)
        if job.state not in ENDED:
            job.state, job.waits_for = "cancelled", None
        return job.state == "cancelled"

    def signal(self, queue: str, id: str, name: str, value: bytes) -> None:
        job, parsed = self._find(queue, id), json.loads(value)
        if parsed is None:
            raise BadInput("a signal must not be null", 422)
        if job.state in ("completed", "cancelled"):
            raise JobGone(f"job {id} has ended")
        if name in job.saved:
            raise BadInput(f"the name {name} is that of a value", 422)
        if job.signals.get(name, parsed) != parsed:
            detail = f"the signal {name} has another value, or has timed out"
            raise Conflict(detail, 409, {"type": "/problems/signal-exists"})
        _deliver(job, name, parsed)

    def request(self, method: str, path: str, body: Any) -> Any:
        route, _, name = path.rpartition("/")
        if route == "/v1/schedules" and method == "PUT":
            self._recorder.schedules[unquote(name)] = body
        elif route == "/v1/schedules" and method == "DELETE":
            self._recorder.schedules.pop(unquote(name), None)
        else:
            raise KelpieError(f"{method} {path} needs a node: test it with kelpie.testing.Jobs")

    def start_flow(self, file: FlowFile, query: dict[str, str], traceparent: str | None) -> None:
        if query["id"] in self._recorder.flows:
            raise FlowExists(f"flow {query['id']} exists", 409)
        self._recorder.flows[query["id"]] = [json.loads(line) for line in file.text.splitlines()]

    def wait_flow(self, id: str, deadline: float, interrupt: Interrupt) -> Record:
        raise KelpieError(f"flow {id} runs only on a node: test it with kelpie.testing.Jobs")

    def _find(self, queue: str, id: str) -> RecordedJob:
        for job in self._recorder.jobs:
            if (job.queue, job.id) == (queue, id):
                return job
        raise JobGone(f"no such job: {id}")
