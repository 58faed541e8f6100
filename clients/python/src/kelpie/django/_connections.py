"""Gives each job healthy database connections, and cleans up what the previous job has left.

Django closes old and broken connections at the start and the end of each web request. A worker has
no requests, so it must do that around each job: `in_thread` for `def` tasks, and `on_loop` for
async tasks. Otherwise a broken connection or a forgotten transaction would fail all later jobs of
the same thread.
"""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Iterator
from concurrent.futures import Executor
from typing import Any

from asgiref.sync import SyncToAsync, ThreadSensitiveContext
from django.db import connections
from django.db.backends.signals import connection_created
from django.utils import timezone, translation

from . import _queries

log = logging.getLogger("kelpie")


def prepare_process() -> None:
    """Prepare a worker's process after it has imported the project.

    Connections that imports have opened are closed, because --preload forks the process. Django's
    health checks are turned on, because otherwise each kept connection would fail one attempt after
    a restart of the database.
    """
    for connection in connections.all(initialized_only=True):
        release(connection)
    for database in connections.settings.values():
        database["CONN_HEALTH_CHECKS"] = True
    connection_created.connect(_queries.on_connect)


def release(connection: Any) -> None:
    connection.close()
    if getattr(connection, "pool", None):
        connection.close_pool()


@contextlib.contextmanager
def in_thread() -> Iterator[None]:
    """Surround a job in a thread: drop old connections, and restore language and time zone.

    Healthy connections stay open for the next job, as long as CONN_MAX_AGE allows.
    """
    language, zone = translation.get_language(), timezone.get_current_timezone()
    _close(only_old=True)
    try:
        yield
    finally:
        _close(only_old=True)
        if timezone.get_current_timezone() != zone:
            timezone.activate(zone)
        if translation.get_language() != language:
            translation.activate(language) if language else translation.deactivate_all()


@contextlib.contextmanager
def on_loop() -> Iterator[None]:
    """Give the job its own thread for `sync_to_async`, and so its own connections.

    This is `async with ThreadSensitiveContext()`, except that its end does not block the event
    loop while a cancelled query goes on. The thread starts at the first query.
    """
    context = ThreadSensitiveContext()  # type: ignore[no-untyped-call]
    token = SyncToAsync.thread_sensitive_context.set(context)
    try:
        with _queries.of_stopped_job() as busy:
            yield
    finally:
        SyncToAsync.thread_sensitive_context.reset(token)
        if thread := SyncToAsync.context_to_thread_executor.pop(context, None):
            if busy:
                threading.Thread(target=_end, args=[thread, busy], daemon=True).start()
            else:
                _end(thread, [])


def _end(thread: Executor, busy: list[Any]) -> None:
    """Cancel the queries that a stopped job has left, and close its connections and its thread."""
    for connection in busy:
        _queries.cancel(connection)
    with contextlib.suppress(RuntimeError):  # the process ends
        thread.submit(_close, only_old=False)
    thread.shutdown(wait=False)


def _close(*, only_old: bool) -> None:
    for connection in connections.all(initialized_only=True):
        try:
            if connection.in_atomic_block:  # Django would keep it, and fail each later query
                log.error("a job has left a transaction open: it is rolled back")
                del connections[connection.alias]
                connection.close()
            elif only_old and not _queries.is_running(connection):
                connection.queries_log.clear()  # it grows with DEBUG
                connection.close_if_unusable_or_obsolete()
            else:
                connection.close()
        except Exception:
            log.exception("cannot close the connection to database %s", connection.alias)
