"""Warnings that go to logs. Unlike those of the module `warnings`, they never raise an error."""

from __future__ import annotations

import logging
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._job import Job

log = logging.getLogger("kelpie")

_PAUSE = 60  # seconds between two warnings of a process about one topic
_MAX_TOPICS = 1000
_warned_at: dict[tuple[str, ...], float] = {}


def is_paused(*topic: str) -> bool:
    last = _warned_at.get(topic)
    return last is not None and time.monotonic() - last < _PAUSE


def take_turn(*topic: str) -> bool:
    """Return whether this process may warn about a topic now."""
    if is_paused(*topic):
        return False
    if len(_warned_at) >= _MAX_TOPICS:
        _warned_at.clear()
    _warned_at[topic] = time.monotonic()
    return True


class Warnings:
    """Warns once for each topic and name of an attempt."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._given: set[tuple[str, str]] = set()

    def has(self, topic: str, name: str) -> bool:
        return (topic, name) in self._given

    def add(self, topic: str, name: str, text: str, *, each_name: bool = False) -> None:
        """The worker's log gets one warning a minute for a topic and kind, or for `each_name`."""
        job = self._job
        if self.has(topic, name):
            return
        self._given.add((topic, name))
        if not job._is_test:  # tests compare the log with the lines of their handler
            job.log(f"warning: {text}")
        if job._is_test or take_turn(topic, job.kind, name if each_name else ""):
            log.warning("job %s (%s): %s", job.id, job.kind, text)
