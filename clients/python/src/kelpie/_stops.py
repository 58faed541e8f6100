"""Keeps `enqueue_many` from leaving a gap in a strict group.

The jobs of a group with `order="strict"` must run in their order, with none left out. But a large
`enqueue_many` is sent in several requests. Suppose that the first request fails to store job 2 of
the group "account-7", and that job 3 is in the second request. If job 3 were stored, it would run
without job 2. So job 3 is not sent, and gets an error too.
"""

from __future__ import annotations

import json
from typing import Any

from ._errors import APIError, KelpieError, QueueFull
from ._request import Request


class Stops:
    """Remembers the groups in which a job was not stored, during one `enqueue_many`.

    A later job of such a group fails too, if the failed job or the later job is strict. A node
    applies this rule within one request, and this class applies it across requests.
    """

    def __init__(self) -> None:
        # The key (queue, group, False) holds the first error of any job of the group. The key
        # (queue, group, True) holds the first error of a strict job.
        self._first: dict[tuple[str, str, bool], KelpieError] = {}

    def fail(self, job: Request[Any], cause: KelpieError) -> None:
        """Record that a job was not stored, so that `check` stops later jobs of its group."""
        group, strict = _group_of(job)
        if group:
            self._first.setdefault((job.queue, group, False), cause)
            self._first.setdefault((job.queue, group, strict), cause)

    def check(self, job: Request[Any]) -> KelpieError | None:
        """Return the error for a job that must not be sent, or None if the job may be sent."""
        if not self._first:
            return None
        group, strict = _group_of(job)
        # Any earlier failure stops a strict job. Only a strict job's failure stops other jobs.
        cause = self._first.get((job.queue, group, not strict))
        if cause is None:
            return None
        text = f"the order is strict, and an earlier job of group {group} was not stored"
        return QueueFull(f"{text}: {cause}") if isinstance(cause, QueueFull) else APIError(text)


def _group_of(job: Request[Any]) -> tuple[str, bool]:
    """Return the group of a job, or "" if it has none, and whether its order is strict."""
    fields = json.loads(job.body)
    return str(fields.get("group", "")), fields.get("order", "skip-dead") != "skip-dead"
