"""Runs the waiting jobs of a test server inside the test's process, for `Jobs.drain`.

A real worker runs handlers in child processes, where a test's mocks and its database transaction do
not apply. So a drain is a tiny worker of its own: it leases one job from the test server, runs the
handler here, reports the outcome, and repeats until no job is left. What each job did is kept in a
RecordedJob, for the test's assertions.

A test should not sleep, so retries follow at once, and delayed jobs are made due. But a job that
snoozes waits for the next drain. If the server hands it out again, the drain *parks* it: it holds
the lease until the drain ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import logging
import math
import time
from collections.abc import Awaitable, Callable

from .._app import App
from .._attempt import RELEASED, Outcome, arun, run
from .._client import ENDED, Record
from .._codec import encode
from .._errors import JobDead, JobGone, KelpieError
from .._job import Job, Progress, TimedOut
from .._meta import without_mark
from .._resume import Resume
from .._task import Handler
from .._transport import Interrupt
from .._worker.api import LeaseAPI
from .._worker.definitions import definitions_header
from .._worker.ledger import MAX_BATCH
from .._worker.output import Unsent, entry_of
from .many import run_many
from .node import TestNode
from .recorded import RecordedJob
from .relay import Call
from .server import PATIENCE

log = logging.getLogger("kelpie")

_OPTIONS = ("priority", "max_attempts", "group", "order", "unique", "due_at")


def recorded(job: Record) -> RecordedJob:
    """Convert the answer to a GET of a job."""
    options = {name: job[name] for name in _OPTIONS if name in job}
    found = RecordedJob(job["id"], job["kind"], job["queue"], job.get("payload"), options)
    found.step, found.meta = job.get("step"), without_mark(job.get("meta", {}))
    _update(found, job)
    return found


def _update(found: RecordedJob, job: Record) -> None:
    found.state, found.waits_for = job["state"], job.get("signal")
    found.saved, found.signals = job.get("saved", {}), job.get("signals", {})


class _Attempt(Job):
    """The Job that a handler gets in a drain. Its output also goes to the RecordedJob."""

    _is_test = True
    node: TestNode
    found: RecordedJob
    unsent: Unsent

    def _write(self, text: str) -> None:
        self.found.output += text
        self.found._output_goes_on = False
        self.unsent.add(text.encode(errors="replace"))
        entries = [entry_of(self.unsent, *piece) for piece in self.unsent.pieces()]
        self.unsent.drop(math.inf)
        self.node.write_output(entries, PATIENCE)

    def _new_resume(self) -> Resume:
        return Resume(self, self.node.saved)


class Drain:
    """One call of `drain`. `flush` turns pending outbox rows and `on_commit` calls into jobs."""

    def __init__(self, app: App, node: TestNode, flush: Callable[[], Awaitable[None]]) -> None:
        self.ran: list[RecordedJob] = []
        self._open: dict[tuple[str, str], RecordedJob] = {}  # the unfinished jobs in `ran`
        self._app = app
        self._node = node
        self._api = LeaseAPI(node.transport, 3 * PATIENCE)
        self._flush = flush
        # For each queue, the kinds of its unfinished jobs for which the app has a task.
        self._kinds: dict[str, set[str]] = {}
        self._snoozed: set[tuple[str, str]] = set()
        # leases that are held without running, and released at the end
        self._parked: list[str] = []

    async def run(self, call: Call, limit: int) -> None:
        hooks = self._app._hooks
        await self._look(is_first=True)
        try:
            attempts = 0
            while fields := await self._next():
                if attempts >= limit:
                    self._parked.append(fields["lease"])
                    raise KelpieError(f"jobs still wait after {limit} attempts, which is the limit")
                handler = self._app._handlers[fields["kind"]]
                if handler.many:
                    attempts += await self._run_many(handler, fields, limit - attempts)
                    continue
                attempts += 1
                job = self._begin(fields)
                if handler.is_async or hooks.need_loop:
                    outcome = await asyncio.create_task(arun(hooks, handler, job, call))
                else:
                    outcome = await call(functools.partial(run, hooks, handler, job))
                self._end(job, outcome)
        finally:
            for lease in reversed(self._parked):
                self._settle({"lease": lease, "outcome": "released"})

    async def _run_many(self, handler: Handler, first: Record, limit: int) -> int:
        """Run a job with the other due jobs of its kind, and return their number."""
        leased, size = [first], min(handler.many, limit)
        while len(leased) < size:
            if not (more := self._lease(first["queue"], [handler.kind], size - len(leased))):
                break
            leased += more
        jobs = [self._begin(fields) for fields in leased]
        outcomes = await run_many(self._app._hooks, handler, jobs)
        with contextlib.ExitStack() as stack:  # each job ends, also if one raises
            for job, outcome in reversed(list(zip(jobs, outcomes, strict=True))):
                stack.callback(self._end, job, outcome)
        return len(jobs)

    async def _next(self) -> Record | None:
        """Lease the next job. If there is none, look for new queues and delayed jobs once more."""
        if job := self._poll():
            return job
        jobs = await self._look(is_first=False)
        if job := self._poll():
            return job
        if unknown := {job["kind"] for job in jobs} - self._app._handlers.keys():
            log.warning("the drain leaves jobs that have no task: %s", ", ".join(sorted(unknown)))
        return None

    async def _look(self, *, is_first: bool) -> list[Record]:
        """Find the queues to poll, make delayed jobs due, and return all unfinished jobs.

        A job that a handler enqueues with a delay waits for the next drain. Otherwise a task that
        enqueues itself again would never let this drain end.
        """
        await self._flush()
        jobs, self._kinds = self._node.open_jobs(), {}
        for job in jobs:
            if job["kind"] not in self._app._handlers or job.get("signal"):
                continue
            self._kinds.setdefault(job["queue"], set()).add(job["kind"])
            is_wanted = is_first or "flow" in job or _key(job) in self._open
            if job["state"] == "delayed" and is_wanted and _key(job) not in self._snoozed:
                self._node.make_due(job)
        return jobs

    def _poll(self) -> Record | None:
        for queue, kinds in self._kinds.items():
            if jobs := self._lease(queue, list(kinds), 1):
                return jobs[0]
        return None

    def _lease(self, queue: str, kinds: list[str], most: int) -> list[Record]:
        self._api.define(definitions_header([self._app._handlers[kind] for kind in kinds]))
        request = {"queues": [queue], "kinds": kinds, "lease": "1h"}
        while jobs := self._api.poll(request | {"max": min(most, MAX_BATCH)}, 0, Interrupt()).jobs:
            self._parked += [job["lease"] for job in jobs if _key(job) in self._snoozed]
            if wanted := [job for job in jobs if _key(job) not in self._snoozed]:
                return wanted
        return []

    def _begin(self, fields: Record) -> Job:
        """Return the Job for a leased attempt, and start to record the job if it is new."""
        key = _key(fields)
        if key not in self._open:  # an id can be used again after its job has ended
            self._open[key] = recorded(self._node.read(*key))
            self.ran.append(self._open[key])
        found = self._open[key]
        found.traceparent = fields.get("traceparent")

        def report(lease: str, progress: Progress | None, line: str | None) -> None:
            beat: Record = {"lease": lease}
            if progress:
                found.progress, beat["progress"] = (progress["percent"], progress["text"]), progress
            if line is not None:
                found.log.append(line)
                beat["log"] = [line]
            self._api.heartbeat([encode(beat)])

        job = _Attempt(fields, report, self._node.inputs)
        job.node, job.found, job.unsent = self._node, found, Unsent(fields["lease"])
        if not found._output_goes_on:
            found.output = ""
        return job

    def _end(self, job: Job, outcome: Outcome) -> None:
        """Report the outcome to the server, and copy the job's new state into its record."""
        key, lease = _key(job._fields), job._fields["lease"]
        if isinstance(outcome.error, KeyboardInterrupt | asyncio.CancelledError):
            self._parked.append(lease)
            raise outcome.error
        found, settlement = self._open[key], json.loads(outcome.settlement or RELEASED)
        found.hold = job._hold
        settlement.pop("hold_group", None)
        if settlement["outcome"] == "failed":
            settlement["after"] = "0s"
        elif settlement["outcome"] == "snoozed" and "signal" not in settlement:
            self._snoozed.add(key)
        status = self._settle(settlement | {"lease": lease})
        if outcome.error:
            found.errors.append(outcome.error)
        elif status == "lost" and job.deadline.timestamp() < time.time():
            found.errors.append(TimedOut(f"job {job.id} has outlasted its timeout"))
        is_completed = status == "ok" and settlement["outcome"] == "completed"
        if is_completed:
            found.result = settlement.get("result")
            found.added = [(one["step"], one["payload"]) for one in settlement.get("add", ())]
        try:
            stored = self._node.read(*key)
        except JobGone:
            stored = {"state": "completed" if is_completed else "cancelled"}
        _update(found, stored)
        has_saved = bool(found.saved or found.signals or settlement.get("signal"))
        if has_saved and settlement["outcome"] in ("released", "snoozed"):
            found._output_goes_on = True
        if found.state == "dead" and not found.errors:  # the node has refused the outcome
            reason, error = (stored["errors"][0][name] for name in ("reason", "error"))
            found.errors.append(JobDead(f"job {job.id} is dead: {error}", reason, error))
        if found.state in ENDED:
            del self._open[key]

    def _settle(self, settlement: Record) -> str:
        return self._api.settle([encode(settlement)])[0]


def _key(job: Record) -> tuple[str, str]:
    return job["queue"], job["id"]
