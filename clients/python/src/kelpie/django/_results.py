"""Translates Kelpie's jobs into the TaskResult objects of `django.tasks`.

Django wants a TaskResult at three moments: after an enqueue, for the signals around a running task,
and when the application calls `get_result`. Kelpie stores nothing extra for that. So each result is
built from what is known of the job at that moment: its payload, its lease, its outbox row, or its
record at a node.
"""

from __future__ import annotations

import re
import traceback
from dataclasses import replace
from datetime import datetime
from typing import Any

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.utils import timezone

from .._client import Record, segment
from .._codec import parse_time
from .._errors import Forbidden, NotFound
from .._ids import time_of
from .._job import Discard, Job, Snooze
from . import _outbox
from ._app import app
from ._settings import config

NOT_JSON = "the result is not JSON"
"""Begins the message of the Discard for a bad result. Django is shown that Discard's cause."""
_STATUS = {
    "active": TaskResultStatus.RUNNING,
    "completed": TaskResultStatus.SUCCESSFUL,
    "dead": TaskResultStatus.FAILED,
    "cancelled": TaskResultStatus.FAILED,
}


def read_job(result_id: str) -> Record | None:
    """Return the job for a result id, which has the form QUEUE:ID, or None if there is none.

    The outbox table is read before the node. The relay deletes a row only after it has stored the
    job, so in this order a job that is just being relayed cannot be missed.
    """
    if not (match := re.fullmatch(r"(\.*[\w-][\w.-]{0,99}):([!-~]{1,100})", result_id, re.ASCII)):
        return None
    queue, id = match.groups()
    if (kelpie := config()).outbox and (row := _outbox.read(kelpie, queue, id)):
        return row
    try:
        job: Record = app.request("GET", f"/v1/queues/{queue}/jobs/{segment(id)}")
    except NotFound as error:
        if error.problem.get("type") != "/problems/not-found":
            raise
        return None
    if "kind" not in job:
        raise Forbidden("to get the result of a task, the token needs the role read", 403)
    return job


def of_job(task: Task, job: Record) -> TaskResult:
    failures = job.get("errors", [])[::-1]
    errors = [_task_error(failure) for failure in failures]
    if job["state"] == "cancelled":
        errors.append(TaskError(exception_class_path="kelpie.JobCancelled", traceback=""))
    workers = [""] * (job.get("attempts", 0) - len(failures))
    workers += [f.get("worker") or f["node"] for f in failures]
    if job["state"] in ("active", "completed"):
        workers.append(job.get("worker") or job.get("node", ""))
    payload, started_at = job.get("payload") or {}, _time(job.get("started_at"))
    result = TaskResult(
        task=task,
        id=f"{job['queue']}:{job['id']}",
        status=_STATUS.get(job["state"], TaskResultStatus.READY),
        enqueued_at=_enqueued_at(job),
        started_at=started_at,
        last_attempted_at=started_at,
        finished_at=_time(job.get("finished_at")),
        args=payload.get("args", []),
        kwargs=payload.get("kwargs", {}),
        backend=task.backend,
        errors=errors,
        worker_ids=workers,
    )
    return _with_value(result, job.get("result"))


def of_new_job(task: Task, id: str, payload: Any) -> TaskResult:
    job = {"queue": task.queue_name, "id": id, "state": "waiting", "payload": payload}
    return of_job(task, job | {"enqueued_at": datetime.now().astimezone().isoformat()})


def of_attempt(task: Task, backend: str, job: Job) -> TaskResult:
    """Return the result for a running attempt. It lacks earlier errors, which only nodes know."""
    record = job._fields | {"state": "active", "attempts": job.attempt - 1}
    now = timezone.now()
    return replace(of_job(task, record), backend=backend, started_at=now, last_attempted_at=now)


def after_return(result: TaskResult, value: Any) -> TaskResult:
    ended = replace(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
    return _with_value(ended, value)


def after_error(result: TaskResult, job: Job, error: BaseException) -> TaskResult | None:
    """Return the failed result, or None if the job will run again."""
    is_last = job.attempt >= job.max_attempts or isinstance(error, Discard)
    if not is_last or isinstance(error, Snooze):
        return None
    if isinstance(error, Discard) and str(error).startswith(NOT_JSON):
        error = error.__cause__ or error
    failure = TaskError(
        exception_class_path=f"{type(error).__module__}.{type(error).__qualname__}",
        traceback="".join(traceback.format_exception(error)),
    )
    now = timezone.now()
    return replace(result, status=TaskResultStatus.FAILED, finished_at=now, errors=[failure])


def _with_value(result: TaskResult, value: Any) -> TaskResult:
    object.__setattr__(result, "_return_value", value)  # as the backends of Django do
    return result


def _task_error(failure: Record) -> TaskError:
    """Convert a stored error, and recover the path of its exception class from the text.

    The text begins with the name of the class, such as "Timeout: ...". The full path, such as
    "requests.exceptions.Timeout", stands near the end of the traceback.
    """
    text, path = failure.get("error") or failure["reason"], "kelpie.JobDead"
    if failure["reason"] == "timeout":
        path = "kelpie.TimedOut"
    elif cause := re.match(rf"(?s)Discard: {NOT_JSON}.*\n(TypeError|ValueError): ", text):
        path = f"builtins.{cause[1]}"
    elif name := re.match(r"(\w+)(: |\n)", text):
        stack = text.partition("\n")[2]
        if paths := re.findall(rf"^((?:\w+\.)*{name[1]})(?::|$)", stack, re.MULTILINE):
            path = paths[-1] if "." in paths[-1] else f"builtins.{paths[-1]}"
    return TaskError(exception_class_path=path, traceback=f"{text}\n")


def _enqueued_at(job: Record) -> datetime | None:
    """Return the time of the enqueue, from the job's id if possible.

    Only that time is the same for the producer, the outbox row and the stored job.
    """
    made_at = time_of(job["id"])
    return _time(made_at.isoformat() if made_at else job.get("enqueued_at"))


def _time(text: str | None) -> datetime | None:
    if not text:
        return None
    return parse_time(text) if settings.USE_TZ else timezone.make_naive(parse_time(text))
