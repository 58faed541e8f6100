"""Warns in a worker's log if the rows of the outbox table do not become jobs.

Rows become jobs only if some node runs with --outbox. If the user forgets that flag, every enqueue
succeeds and no job ever runs. No node can warn of it, because no node knows of the table. So the
worker reads the oldest row every 10 s, and warns if it finds the same row twice.
"""

from __future__ import annotations

import logging
import threading
import time

from django.db import connections

from . import _connections, _outbox
from ._settings import Config, config

log = logging.getLogger("kelpie")

_INTERVAL = 10  # seconds


def start() -> None:
    if (settings := config()).outbox:
        threading.Thread(target=_watch, args=[settings], name="kelpie-outbox", daemon=True).start()


def _watch(settings: Config) -> None:
    before = reported = None
    while True:
        time.sleep(_INTERVAL)
        oldest = _oldest_row(settings)
        if oldest and oldest == before and oldest != reported:
            reported = oldest
            log.warning(
                "a job has waited in the table %s for over %d s: if no node relays it,"
                ' start one with --outbox; "kelpie outbox status" shows the rows',
                *(settings.outbox_table, _INTERVAL),
            )
        before = oldest


def _oldest_row(settings: Config) -> str | None:
    try:
        try:
            return _outbox.oldest_row(settings)
        finally:
            _connections.release(connections[settings.database])
    except Exception as error:  # producers and the relay already report an unreachable database
        log.debug("cannot read the outbox: %s", error)
        return None
