"""Ends the queries of stopped jobs in PostgreSQL. Their locks would block the next attempt."""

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
# Without it, the server notices a closed connection only when the query has ended.
# PostgreSQL 13 lacks the setting, and a value of the operator stays.
_WATCH_CLIENT = (
    "SELECT set_config('client_connection_check_interval', '500ms', false)"
    " WHERE current_setting('client_connection_check_interval', true) = '0'"
)
_opened: ContextVar[list[tuple[Job, Any]]] = ContextVar("opened")


def on_connect(connection: Any, **_: Any) -> None:
    if connection.vendor != "postgresql":
        return
    if (opened := _opened.get(None)) is not None and (job := running.get()):
        opened.append((job, connection))
    if connection.get_autocommit():  # a server on Windows refuses, which would end a transaction
        with contextlib.suppress(DatabaseError), connection.cursor() as cursor:
            cursor.execute(_WATCH_CLIENT)


def is_running(connection: Any) -> bool:
    driver = connection.connection if connection.vendor == "postgresql" else None
    return bool(driver and driver.info.transaction_status == _ACTIVE)


@contextlib.contextmanager
def of_stopped_job() -> Iterator[list[Any]]:
    """At the end, the list has the connections on which a stopped job has left a query."""
    opened: list[tuple[Job, Any]] = []
    left: list[Any] = []
    token = _opened.set(opened)
    try:
        yield left
    finally:
        _opened.reset(token)
        left += {connection for job, connection in opened if job._stop and is_running(connection)}


def cancel(connection: Any) -> None:
    """Any thread may call it. It blocks until the server has the request."""
    try:
        if driver := connection.connection:
            driver.cancel()
    except Exception:
        log.exception("cannot cancel a query in database %s", connection.alias)
