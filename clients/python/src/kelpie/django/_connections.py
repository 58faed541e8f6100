"""Gives each job healthy database connections, as Django does for each request."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator

from asgiref.sync import SyncToAsync, ThreadSensitiveContext
from django.db import connections

log = logging.getLogger("kelpie")


def prepare_process() -> None:
    """Close what imports have opened, since --preload forks. Turn on Django's health checks.

    Without them, each kept connection would fail one attempt after a restart of the database.
    """
    for connection in connections.all(initialized_only=True):
        connection.close()
        if getattr(connection, "pool", None):
            connection.close_pool()
    for database in connections.settings.values():
        database["CONN_HEALTH_CHECKS"] = True


@contextlib.contextmanager
def in_thread() -> Iterator[None]:
    """A thread keeps its connections for CONN_MAX_AGE."""
    _close(only_old=True)
    try:
        yield
    finally:
        _close(only_old=True)


@contextlib.contextmanager
def on_loop() -> Iterator[None]:
    """Give the job its own thread for `sync_to_async`, and so its own connections.

    This is `async with ThreadSensitiveContext()`, except that its end does not block the event
    loop while a cancelled query goes on. The thread starts at the first query.
    """
    context = ThreadSensitiveContext()  # type: ignore[no-untyped-call]
    token = SyncToAsync.thread_sensitive_context.set(context)
    try:
        yield
    finally:
        SyncToAsync.thread_sensitive_context.reset(token)
        if thread := SyncToAsync.context_to_thread_executor.pop(context, None):
            thread.submit(_close, only_old=False)
            thread.shutdown(wait=False)


def _close(*, only_old: bool) -> None:
    for connection in connections.all(initialized_only=True):
        try:
            if connection.in_atomic_block:  # Django would keep it, and fail each later query
                log.error("a job has left a transaction open: it is rolled back")
                del connections[connection.alias]
                connection.close()
            elif only_old:
                connection.close_if_unusable_or_obsolete()
            else:
                connection.close()
        except Exception:
            log.exception("cannot close the connection to database %s", connection.alias)
