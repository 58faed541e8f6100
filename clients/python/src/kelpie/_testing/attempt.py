"""Plays the node's part for one attempt of a job in `kelpie.testing.Recorder`.

A Recorder runs tasks without any server, and keeps each job in memory as a RecordedJob. The handler
still runs through the real code in kelpie/_attempt.py. `new_attempt` builds the Job that a node
would have handed out. `Attempt` stores what the handler saves, logs and writes. `settle_all`
applies the outcome to the RecordedJob, by the rules of a node.
"""

from __future__ import annotations

import asyncio
import json
import math
from datetime import datetime, timedelta, timezone
from typing import Any

from .._attempt import Outcome
from .._client import Record
from .._codec import as_json, encode
from .._errors import BadInput, TooLarge
from .._job import Job, Progress
from .._resume import Resume
from .._saved import MAX_NAMES, MAX_SIZE, counted
from .._task import Handler
from .recorded import RecordedJob


class Attempt(Job):
    """The Job that a handler gets in a Recorder. It saves its values in the RecordedJob."""

    _is_test = True
    recorded: RecordedJob
    saves_left = math.inf  # the saves left until `drain(interrupt_at=...)` interrupts the job
    counts: bool  # False for the first run of `twice`, whose completion is thrown away
    must_repeat = False  # the run has completed without counting, so the job runs again
    dropped: set[str] | None = None  # with `twice`: the names whose first save was lost on purpose
    # a stale attempt of `overlap`, or a save was dropped; nothing more of this run counts
    is_lost = False

    def _new_resume(self) -> Resume:
        return Resume(self, lambda request, _: self._answer(request))

    def _write(self, text: str) -> None:
        if self.fence == self.recorded._output_fence:
            self.recorded.output += text
            self.recorded._output_goes_on = False

    def _interrupts_test(self) -> bool:
        self.saves_left -= 1
        return self.saves_left <= 0 and self.max_attempts != 1

    def _answer(self, request: dict[str, Any]) -> Record:
        """Load the saved values or save one value, in place of POST /v1/lease/saved."""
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
    if len(counted(values)) + len(counted(others)) > MAX_NAMES:
        raise BadInput("a job has at most 200 names", 422)
    if sum(len(encode(value)) for value in counted(values).values()) > MAX_SIZE:
        raise TooLarge("a job has at most 64 KiB of values, and 64 KiB of signals", 413)
    return values


def deliver(job: RecordedJob, name: str, value: Any) -> None:
    """Give the job a signal, and wake the job if it waits for that signal."""
    job.signals = _within_limits(job.signals | {name: value}, job.saved)
    if job.waits_for == name:
        job.state, job.waits_for = "waiting", None


def attempts_of(recorded: RecordedJob, handler: Handler) -> int:
    """Return the job's `max_attempts`. As at a node, the enqueue's option beats the task's."""
    return int((handler.fields | recorded.options).get("max_attempts", 3))


def new_attempt(recorded: RecordedJob, handler: Handler, fence: int) -> Attempt:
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
    timeout_text = (handler.fields | recorded.options).get("timeout", "1800000ms")
    timeout = timedelta(milliseconds=int(timeout_text[:-2]))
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
        "attempt": len(recorded.errors) - recorded._errors_before_retry + 1,
        "max_attempts": attempts_of(recorded, handler),
        "due_at": now.isoformat(),
        "deadline": (now + timeout).isoformat(),
        "awaited": "await" in recorded.options,
        "lease": str(fence),
        "fence": fence,
        "traceparent": recorded.traceparent,
        "payload": json.loads(json.dumps(recorded.payload)),  # a handler may change it
    }
    job = Attempt(fields, report, read_inputs)
    job.recorded = recorded
    recorded._output_fence = max(fence, recorded._output_fence)
    if not recorded._output_goes_on:
        recorded.output, recorded._first_output_fence = "", recorded._output_fence
    return job


def settle_all(jobs: list[Attempt], outcomes: list[Outcome], raise_errors: bool) -> None:
    """Record the outcome of every job, and only then raise the first error."""
    errors = []
    for job, outcome in zip(jobs, outcomes, strict=True):
        try:
            _settle(job.recorded, job, outcome, raise_errors)
        except BaseException as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _settle(recorded: RecordedJob, job: Attempt, outcome: Outcome, raise_errors: bool) -> None:
    settlement = json.loads(outcome.settlement or b"{}")
    recorded.hold = job._hold
    if isinstance(outcome.error, KeyboardInterrupt | asyncio.CancelledError):
        raise outcome.error
    if recorded.state == "cancelled" or job.is_lost:
        return
    has_saved = bool(recorded.saved or recorded.signals or settlement.get("signal"))
    if has_saved and settlement.get("outcome") in ("released", "snoozed"):
        recorded._output_goes_on = True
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
