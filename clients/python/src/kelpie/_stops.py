"""Keeps `enqueue_many` from leaving a gap in a strict group."""

from __future__ import annotations

import json
from typing import Any

from ._errors import APIError, KelpieError, QueueFull
from ._request import Request


class Stops:
    """After a job of a group was not stored, its later jobs fail too, if either is strict.

    A node sees to that within one request. This class does it from one request to the next.
    """

    def __init__(self) -> None:
        self._first: dict[tuple[str, str, bool], KelpieError] = {}  # by queue, group and strict

    def fail(self, job: Request[Any], cause: KelpieError) -> None:
        """Note that a job was not stored."""
        group, strict = _group_of(job)
        if group:
            self._first.setdefault((job.queue, group, False), cause)
            self._first.setdefault((job.queue, group, strict), cause)

    def check(self, job: Request[Any]) -> KelpieError | None:
        """Return the error of a job that must not be sent."""
        if not self._first:
            return None
        group, strict = _group_of(job)
        cause = self._first.get((job.queue, group, not strict))
        if cause is None:
            return None
        text = f"the order is strict, and an earlier job of group {group} was not stored"
        return QueueFull(f"{text}: {cause}") if isinstance(cause, QueueFull) else APIError(text)


def _group_of(job: Request[Any]) -> tuple[str, bool]:
    fields = json.loads(job.body)
    return str(fields.get("group", "")), fields.get("order", "skip-dead") != "skip-dead"
