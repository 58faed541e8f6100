"""Decides when a worker with --burst has done its work and may exit.

A poll that returns no jobs is not always proof. Jobs may only be held back by a rate limit, and the
next step of a flow starts a moment after the previous step has ended. So the worker goes on while a
rate holds jobs back, and for 3 s after it has run jobs of a flow. If other jobs remain, as in a
paused queue, it exits with a warning.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterable
from typing import Any

from .api import Polled

log = logging.getLogger("kelpie")

_NEXT_STEP = 3.0  # seconds that the nodes may take to start the next step of a flow
_CAUSES = {
    "limit": "the limit of their queue is reached",
    "pause": "their queue is paused",
    "groups": "their groups are blocked, held or at a limit",
    "kinds": "this worker has no task of their kinds",
}


class Burst:
    def __init__(self) -> None:
        self._has_flow_jobs = False
        self._flow_jobs_ended_at = -math.inf

    def note(self, jobs: Iterable[dict[str, Any]]) -> None:
        self._has_flow_jobs |= any("flow" in job for job in jobs)

    def is_over(self, polled: Polled, now: float) -> bool:
        """Return whether to exit after an empty poll that began with no job in this worker."""
        if self._has_flow_jobs:
            self._has_flow_jobs, self._flow_jobs_ended_at = False, now
        if polled.held_by == "rate" or now - self._flow_jobs_ended_at < _NEXT_STEP:
            return False
        if polled.waiting:
            cause = _CAUSES.get(polled.held_by, "no node gives them to this worker")
            log.warning("the burst leaves %s waiting jobs: %s", polled.waiting, cause)
        return True
