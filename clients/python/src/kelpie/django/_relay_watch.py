"""Warns if no node relays the outbox. A node without --outbox cannot know of the table."""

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
    except Exception as error:  # producers and the relay report a database that is away
        log.debug("cannot read the outbox: %s", error)
        return None
