"""Runs the tasks of Django's own framework, `django.tasks`, on Kelpie.

A project keeps Django's `@task` and `enqueue`, and only names this backend in its settings. Each
Django task is declared as a Kelpie task whose kind is its module path, such as "shop.tasks.send".
Its payload is `{"args": [...], "kwargs": {...}}`. A wrapper around the function sends Django's
signals in the worker, and _results.py translates jobs into Django's TaskResult.
"""

from __future__ import annotations

import inspect
import math
import sys
from collections.abc import Callable, Iterator
from typing import Any

from django.apps import apps
from django.core import checks
from django.tasks import Task, TaskContext, TaskResult, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .._attempt import encode_result
from .._ids import new_id
from .._job import Discard, current_job
from .._outbox import check_fields
from .._request import check_name, job_fields, keeps_result
from .._task import Enqueuer
from . import _outbox, _results
from ._app import app
from ._settings import config

_DEFAULTS = {"retention": 3600}  # unlike keep_result, a retention keeps arguments and errors too
# With one of these options, the backend does not choose the job's id.
_WITHOUT_OWN_ID = {"id", "idempotency_key", "unique", "wait_replicas"}


class Backend(BaseTaskBackend):
    """A backend for Django's own task framework, `django.tasks`, in Django 6 and later.

    Example::

        TASKS = {"default": {"BACKEND": "kelpie.django.Backend", "OPTIONS": {"max_attempts": 5}}}

    OPTIONS takes the names in `kelpie.JobOptions`, and applies to all jobs of the backend.
    """

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Enqueue a job for a Django task. With the outbox, it joins the current transaction."""
        self.validate_task(task)  # type: ignore[no-untyped-call, unused-ignore]
        at = task.run_after
        if at and timezone.is_naive(at):
            at = timezone.make_aware(at)
        options: Any = {"queue": task.queue_name, "priority": _priority(task.priority), "at": at}
        payload = normalize_json({"args": args, "kwargs": kwargs})
        settings = config()
        if not settings.outbox and _WITHOUT_OWN_ID.isdisjoint(self.options):
            # Like the id of an outbox row, this id contains the time for `enqueued_at`.
            options["id"] = new_id()
        request = self._declare(task).options(**options).request(**payload)
        id = _outbox.insert(settings, request) if settings.outbox else app._enqueue(request).id
        result = _results.of_new_job(task, id, payload)
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return the current state of an enqueued task, or raise TaskResultDoesNotExist.

        The token needs the role `read`. By default, results are kept for an hour.
        """
        if not (job := _results.read_job(result_id)):
            raise TaskResultDoesNotExist(result_id)
        try:
            task = import_string(job["kind"])
        except (ImportError, TypeError, ValueError):
            task = None
        if not isinstance(task, Task):
            raise TaskResultDoesNotExist(f"{result_id}: {job['kind']} is no task of Django")
        return _results.of_job(task.using(backend=self.alias, queue_name=job["queue"]), job)

    def check(self, **_: Any) -> list[checks.CheckMessage]:
        """Report mistakes in the backend's settings to `manage.py check`."""
        faults = []
        if not apps.is_installed("kelpie.django"):
            faults.append('needs "kelpie.django" in INSTALLED_APPS')
        try:
            # this option is valid here, and only an outbox row refuses it
            check_fields(job_fields(self.options | {"wait_replicas": None}))
        except (TypeError, ValueError) as error:
            faults.append(f"OPTIONS: {error}")
        try:
            for queue in self.queues:
                check_name("queue", queue)
        except ValueError as error:
            faults.append(f"QUEUES: {error}")
        where = f'TASKS["{self.alias}"]'
        errors = [checks.Error(f"{where}: {fault}", id="kelpie.E002") for fault in faults]
        return [*errors, *self._check_any_queue(where), *self._check_priorities(where)]

    def _check_any_queue(self, where: str) -> Iterator[checks.CheckMessage]:
        if not self.queues:
            text = "an empty QUEUES allows any queue, but a worker serves only those of its tasks."
            hint = "List each queue that using(queue_name=...) may choose."
            yield checks.Warning(f"{where}: {text}", hint, id="kelpie.W003")

    def _check_priorities(self, where: str) -> Iterator[checks.CheckMessage]:
        levels: dict[tuple[str, int], set[int]] = {}
        for task in _imported_tasks():
            if task.backend == self.alias:
                level = task.queue_name, _priority(task.priority)
                levels.setdefault(level, set()).add(task.priority)
        for (queue, _), priorities in sorted(levels.items()):
            if len(priorities) > 1:
                text = f"in queue {queue}, the priorities {sorted(priorities)} count as equal."
                hint = "Choose from -100, -80, -60, -40, -20, 0, 25, 50, 75 and 100."
                yield checks.Warning(f"{where}: {text}", hint, id="kelpie.W004")

    def _declare(self, task: Task) -> Enqueuer[..., Any]:
        """Declare a Django task as a task of the Kelpie app, and return that."""
        options: Any = _DEFAULTS | self.options | {"queue": task.queue_name}
        handler = _handler(self, task, keeps_result(job_fields(options)))
        handler.__module__, handler.__qualname__ = task.func.__module__, task.func.__qualname__
        declared: Enqueuer[..., Any] = app.task(task.module_path, **options)(handler)
        return declared


def _priority(priority: int) -> int:
    """Map Django's priorities -100..100 to Kelpie's 0..9. Only 0 becomes the default of 5."""
    return 5 + (math.ceil(priority / 25) if priority > 0 else priority // 20)


def _handler(backend: Backend, task: Task, is_kept: bool) -> Callable[..., Any]:
    """Return the Kelpie handler that calls a Django task, and sends Django's signals around it.

    If a receiver of a signal raises an error, the error is logged and does not fail the job.
    """
    sender = type(backend)

    def call(result: TaskResult) -> Any:
        context = [TaskContext(task_result=result)] if task.takes_context else []
        return task.func(*context, *result.args, **result.kwargs)

    def run(args: list[Any], kwargs: dict[str, Any]) -> Any:
        result = _results.of_attempt(task, backend.alias, current_job())
        task_started.send_robust(sender, task_result=result)
        try:
            value = _as_json(call(result), is_kept)
        except (Exception, SystemExit) as error:
            if failed := _results.after_error(result, current_job(), error):
                task_finished.send_robust(sender, task_result=failed)
            raise
        task_finished.send_robust(sender, task_result=_results.after_return(result, value))
        return value

    async def arun(args: list[Any], kwargs: dict[str, Any]) -> Any:
        result = _results.of_attempt(task, backend.alias, current_job())
        await task_started.asend_robust(sender, task_result=result)
        try:
            value = _as_json(await call(result), is_kept)
        except (Exception, SystemExit) as error:
            if failed := _results.after_error(result, current_job(), error):
                await task_finished.asend_robust(sender, task_result=failed)
            raise
        await task_finished.asend_robust(sender, task_result=_results.after_return(result, value))
        return value

    return arun if inspect.iscoroutinefunction(task.func) else run


def _as_json(value: Any, is_kept: bool) -> Any:
    try:
        value = normalize_json(value)
    except (TypeError, ValueError) as error:  # a retry would only repeat the work
        raise Discard(f"{_results.NOT_JSON}: {error}") from error
    if is_kept:
        encode_result(value)  # raises if it is too large, before task_finished reports success
    return value


def _backends() -> list[Backend]:
    return [backend for backend in task_backends.all() if isinstance(backend, Backend)]


def declare_tasks() -> None:
    """Declare all imported Django tasks in the app.

    That includes the tasks of other backends, because `using` can send them to Kelpie too.
    """
    if not (backends := _backends()):
        return
    for task in _imported_tasks():
        own = task.get_backend()
        (own if isinstance(own, Backend) else backends[0])._declare(task)


def _imported_tasks() -> Iterator[Task]:
    for module in list(sys.modules.values()):
        for task in list(getattr(module, "__dict__", {}).values()):
            if issubclass(type(task), Task):  # isinstance would evaluate lazy objects
                yield task


def queues() -> set[str]:
    """Return the queues that `using` may choose."""
    return {queue for backend in _backends() for queue in backend.queues}
