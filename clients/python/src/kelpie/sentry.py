"""Reports the failed attempts of jobs to Sentry. Call `install`. It needs sentry-sdk 2.

A worker catches the exceptions of its tasks, so Sentry would see only a log line about each
failure. This module reports the exception itself, with the job's tags and breadcrumbs.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

import sentry_sdk
from sentry_sdk.integrations.dedupe import DedupeIntegration
from sentry_sdk.scope import add_global_event_processor, use_isolation_scope, use_scope
from sentry_sdk.utils import event_from_exception

from ._app import App
from ._attempt import log_failure
from ._hooks import Manager
from ._job import Job, RetryIn

if TYPE_CHECKING:
    from sentry_sdk.types import Event, Hint

__all__ = ["install"]

# Error hooks run after the middleware has ended, and need the scopes that the handler has filled.
_scopes: WeakKeyDictionary[Job, tuple[sentry_sdk.Scope, sentry_sdk.Scope]] = WeakKeyDictionary()


def install(app: App) -> None:
    """Report each failed attempt of the app's jobs to Sentry.

    Example::

        sentry_sdk.init()
        kelpie.sentry.install(app)

    Each job gets its own Sentry scope, so that users, tags and breadcrumbs of different jobs do not
    mix. A Snooze is not reported, and a RetryIn only in the job's last attempt. You can call
    `sentry_sdk.init` before or after this function. A second call changes nothing.
    """
    if _report in app._hooks.on_error:
        return
    app._hooks.middleware.insert(0, Manager(_job_scope, is_async=False))
    app.on_error(_report)
    app.lifespan(_flush_at_exit)
    add_global_event_processor(_drop_logged_failure)


@contextlib.contextmanager
def _job_scope(job: Job) -> Iterator[None]:
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_new_propagation_context()
        tags = {"kind": job.kind, "queue": job.queue, "id": job.id, "attempt": job.attempt}
        scope.set_tags({f"kelpie.{name}": value for name, value in tags.items()})
        more = {"max_attempts": job.max_attempts, "flow": job.flow, "step": job.step}
        scope.set_context("kelpie", tags | more)
        current = sentry_sdk.get_current_scope()
        current.set_transaction_name(job.kind, "task")
        _scopes[job] = scope, current
        yield


def _report(job: Job, error: BaseException) -> None:
    if isinstance(error, RetryIn) and job.attempt < job.max_attempts:
        return
    with contextlib.ExitStack() as stack:
        if scopes := _scopes.pop(job, None):
            stack.enter_context(use_isolation_scope(scopes[0]))
            stack.enter_context(use_scope(scopes[1]))
        else:  # the worker has ended the attempt
            stack.enter_context(_job_scope(job))
        options, mechanism = sentry_sdk.get_client().options, {"type": "kelpie", "handled": False}
        sentry_sdk.capture_event(*event_from_exception(error, options, mechanism))


def _drop_logged_failure(event: Event, hint: Hint) -> Event | None:
    """Drop the event that Sentry makes of the worker's log line about a failed attempt.

    That event would come before the event of `_report`, and would lack the job's scope.
    """
    record = hint.get("log_record")
    if not record or (record.name, record.funcName) != ("kelpie", log_failure.__name__):
        return event
    DedupeIntegration.reset_last_seen()  # or the report of this exception would count as a repeat
    return None


def _flush_at_exit() -> Iterator[None]:
    try:
        yield
    finally:
        sentry_sdk.flush()
