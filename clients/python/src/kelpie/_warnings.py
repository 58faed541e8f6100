"""Warnings that go to logs, at a limited rate.

A mistake in a handler can repeat in thousands of jobs, so a process logs each topic at most once a
minute. Only the warnings of a job in a test are exempt. Unlike `warnings.warn`, these warnings can
never be turned into errors.
"""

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
    """Return whether this process has warned about the topic within the last minute."""
    last = _warned_at.get(topic)
    return last is not None and time.monotonic() - last < _PAUSE


def take_turn(*topic: str) -> bool:
    """Return whether this process may warn about a topic now. If so, start the topic's pause."""
    if is_paused(*topic):
        return False
    if len(_warned_at) >= _MAX_TOPICS:
        _warned_at.clear()
    _warned_at[topic] = time.monotonic()
    return True


class Warnings:
    """The warnings of one attempt. Each pair of a topic and a name is given only once."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._given: set[tuple[str, str]] = set()

    def has(self, topic: str, name: str) -> bool:
        return (topic, name) in self._given

    def add(self, topic: str, name: str, text: str, *, each_name: bool = False) -> None:
        """Write a warning to the job's own log, and to the worker's log.

        The worker's log gets at most one warning a minute for each topic and kind of job. With
        `each_name`, that limit applies to each name separately.
        """
        job = self._job
        if self.has(topic, name):
            return
        self._given.add((topic, name))
        if not job._is_test:  # tests compare the log with the lines of their handler
            job.log(f"warning: {text}")
        if job._is_test or take_turn(topic, job.kind, name if each_name else ""):
            log.warning("job %s (%s): %s", job.id, job.kind, text)
