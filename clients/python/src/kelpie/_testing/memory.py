"""Answers the calls of an App from memory, while a test uses `kelpie.testing.Recorder`.

`Memory` takes the place of the HTTP client, so the code under test can enqueue, cancel, edit or
signal jobs without a server. These calls read or change the Recorder's list of jobs, and raise the
common errors of a node. Flows and the schedules of `set_schedule` are only recorded. Other calls,
such as `sync_schedules`, need a real node and raise an error that points to `kelpie.testing.Jobs`.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from .._client import ENDED, Record
from .._codec import encode, parse_time
from .._edit import EDITABLE
from .._errors import BadInput, Conflict, FlowExists, JobExists, JobGone, KelpieError
from .._meta import without_mark
from .._request import Request
from .._transport import Interrupt
from .attempt import deliver
from .recorded import RecordedJob

if TYPE_CHECKING:
    from ..testing import Recorder


class Memory:
    """The Backend of an app while it has a Recorder."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    def enqueue(self, job: Request[Any], batch_key: str | None = None) -> Record:
        with self._recorder._lock:
            return self._store(job, batch_key)

    def _store(self, job: Request[Any], batch_key: str | None) -> Record:
        recorder, options = self._recorder, json.loads(job.body)
        key = job.idempotency_key or batch_key
        # When handlers run twice on purpose, ids and idempotency keys must reject a second job,
        # because they are how a handler avoids enqueueing it twice.
        if recorder._twice or recorder._overlap:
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
        return self.read(queue, id) | {"result": job.result}

    def output(
        self, queue: str, id: str, fence: int, start: int, deadline: float, interrupt: Interrupt
    ) -> Record:
        job = self._find(queue, id)
        text = job.output.encode(errors="replace")
        offset = start * (fence == job._first_output_fence)
        if job.state not in ENDED and offset == start == len(text):
            raise TimeoutError(f"job {id} is {job.state}: call drain() first")
        answer = {"queue": job.queue, "state": job.state, "fence": job._first_output_fence}
        return answer | {"offset": offset, "text": text[offset:].decode(), "next": len(text)}

    def read(self, queue: str, id: str) -> Record:
        job = self._find(queue, id)
        errors = [{"error": f"{type(error).__name__}: {error}"} for error in reversed(job.errors)]
        return {"kind": job.kind, "state": job.state, "errors": errors}

    def cancel(self, queue: str, id: str) -> bool:
        job = self._find(queue, id)
        if job.state not in ENDED:
            job.state, job.waits_for = "cancelled", None
        return job.state == "cancelled"

    def reschedule(self, queue: str, id: str, due: dict[str, str]) -> Record:
        job, now = self._find(queue, id), datetime.now(timezone.utc)
        if (state := self._state_of(job)) not in ("waiting", "delayed"):
            raise Conflict(f"job {id} is {state}", 409, {"state": state})
        if "at" in due:
            at = parse_time(due["at"])
        else:
            at = now + timedelta(milliseconds=int(due["delay"].removesuffix("ms")))
        job.options = {k: v for k, v in job.options.items() if k not in ("delay", "at")} | due
        job.state = "delayed" if at > now else "waiting"
        job.waits_for = job.waits_for if at > now else None
        return {"due_at": at.isoformat()}

    def retry(self, queue: str, id: str) -> bool:
        job = self._find(queue, id)
        if job.state != "dead":
            return False
        job.state = "waiting"
        job._errors_before_retry = len(job.errors)
        return True

    def edit(self, queue: str, id: str, changes: dict[str, Any]) -> Record:
        with self._recorder._lock:
            job = self._find(queue, id)
            edited, state = _changed(job, changes), self._state_of(job)
            if state not in EDITABLE:
                raise Conflict(f"job {id} is {state}", 409, {"state": state})
            if why := _broken_promise(job, edited):
                raise Conflict(why, 409, {"state": state})
            others = (old for old in self._recorder.jobs if old is not job)
            if any((old.queue, old.id) == (edited.queue, id) for old in others):
                raise JobExists(f"job {id} exists in the new queue", 409)
            job._old_queues += (job.queue,)
            job.kind, job.queue = edited.kind, edited.queue
            job.payload, job.options = edited.payload, edited.options
            return {"id": id, "queue": job.queue}

    def copy(self, queue: str, id: str, changes: dict[str, Any]) -> Record:
        with self._recorder._lock:
            job = self._find(queue, id)
            is_deleted = job.state in ("completed", "cancelled") and "retention" not in job.options
            if is_deleted and not _has_payload(changes):
                detail = "the job has ended and its payload is deleted; a retention keeps it"
                raise Conflict(detail, 409, {"state": job.state})
            new = _changed(job, changes)
            new.options = {k: v for k, v in new.options.items() if k not in ("id", "delay", "at")}
            self._recorder.jobs.append(new)
            return {"id": new.id, "queue": new.queue}

    def _state_of(self, job: RecordedJob) -> str:
        is_active = any(job is one for one in self._recorder._active)
        return "active" if is_active and job.state not in ENDED else job.state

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
        deliver(job, name, parsed)

    def request(self, method: str, path: str, body: Any, *, may_repeat: bool = False) -> Any:
        route, _, name = path.rpartition("/")
        if route == "/v1/schedules" and method == "PUT":
            self._recorder.schedules[unquote(name)] = _as_given(body)
        elif route == "/v1/schedules" and method == "DELETE":
            self._recorder.schedules.pop(unquote(name), None)
        else:
            raise KelpieError(f"{method} {path} needs a node: test it with kelpie.testing.Jobs")

    def start_flow(self, file: bytes, query: dict[str, str], traceparent: str | None) -> None:
        if query["id"] in self._recorder.flows:
            raise FlowExists(f"flow {query['id']} exists", 409)
        lines = [_as_given(json.loads(line)) for line in file.splitlines()]
        self._recorder.flows[query["id"]] = lines

    def wait_flow(self, id: str, deadline: float, interrupt: Interrupt) -> Record:
        raise KelpieError(f"flow {id} runs only on a node: test it with kelpie.testing.Jobs")

    def _find(self, queue: str, id: str) -> RecordedJob:
        for job in self._recorder.jobs:
            if (job.queue, job.id) == (queue, id):
                return job
        # a handle still finds a job that an edit has moved
        for job in reversed(self._recorder.jobs):
            if job.id == id and queue in job._old_queues:
                return job
        raise JobGone(f"no such job: {id}")


def _as_given(fields: Record) -> Record:
    """Return a schedule or a line of a flow with only the metadata that the user has set."""
    meta = without_mark(fields.get("meta", {}))
    others = {name: value for name, value in fields.items() if name != "meta"}
    return others | {"meta": meta} if meta else others


def _has_payload(changes: dict[str, Any]) -> bool:
    return "set_payload" in changes or "set_payload_base64" in changes


def _changed(job: RecordedJob, changes: dict[str, Any]) -> RecordedJob:
    """Return a copy of the job with the changes applied, and with a new id."""
    options = dict(job.options)
    if "set_priority" in changes:
        options["priority"] = changes["set_priority"]
        if options["priority"] not in range(10):
            raise BadInput(f"set_priority {options['priority']}: must be 0 to 9", 422)
    payload = changes.get("set_payload") if _has_payload(changes) else job.payload
    return RecordedJob(
        id=str(uuid.uuid4()),
        kind=changes.get("set_kind", job.kind),
        queue=changes.get("set_queue", job.queue),
        payload=json.loads(encode(payload)),
        options=options,
        meta=dict(job.meta),
    )


def _broken_promise(job: RecordedJob, edited: RecordedJob) -> str:
    """Return why a node would refuse the edit, or an empty text."""
    moves = edited.queue != job.queue
    if "order" in job.options and moves:
        return "the job is in an ordered group, whose order a new queue would break"
    return ""
