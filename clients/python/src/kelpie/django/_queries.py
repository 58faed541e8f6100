"""Ends the PostgreSQL queries of jobs that were stopped, as after a timeout.

Stopping a handler does not stop its query. The server would go on, and the query's locks would
block the job's next attempt. Two measures prevent that. If an async task is stopped, its running
queries are cancelled. And each connection asks the server to check every 500 ms whether the client
is still there, which ends the query of a process that was killed.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from django.db import DatabaseError

from .._job import Job, running

log = logging.getLogger("kelpie")

_ACTIVE = 1  # the status of a connection with a running query, in psycopg 2 and 3
# Without this setting, the server notices a closed connection only when the query has ended. The
# statement does nothing on PostgreSQL 13, which lacks the setting, or if the operator has set a
# value.
_WATCH_CLIENT = (
    "SELECT set_config('client_connection_check_interval', '500ms', false)"
    " WHERE current_setting('client_connection_check_interval', true) = '0'"
)
_opened: ContextVar[list[tuple[Job, Any]]] = ContextVar("opened")


def on_connect(connection: Any, **_: Any) -> None:
    """Note which job has opened a new connection, and turn on the server's check for it."""
    if connection.vendor != "postgresql":
        return
    if (opened := _opened.get(None)) is not None and (job := running.get()):
        opened.append((job, connection))
    # A server on Windows refuses the setting, and that error would abort an open transaction.
    if connection.get_autocommit():
        with contextlib.suppress(DatabaseError), connection.cursor() as cursor:
            cursor.execute(_WATCH_CLIENT)


def is_running(connection: Any) -> bool:
    driver = connection.connection if connection.vendor == "postgresql" else None
    return bool(driver and driver.info.transaction_status == _ACTIVE)


@contextlib.contextmanager
def of_stopped_job() -> Iterator[list[Any]]:
    """Surround a job. After the block, the list holds the connections that need a cancel.

    These are the connections that still run a query, although their job was stopped.
    """
    opened: list[tuple[Job, Any]] = []
    left: list[Any] = []
    token = _opened.set(opened)
    try:
        yield left
    finally:
        _opened.reset(token)
        left += {connection for job, connection in opened if job._stop and is_running(connection)}


def cancel(connection: Any) -> None:
    """Cancel the running query, from any thread. This blocks until the server has the request."""
    try:
        if driver := connection.connection:
            driver.cancel()
    except Exception:
        log.exception("cannot cancel a query in database %s", connection.alias)
