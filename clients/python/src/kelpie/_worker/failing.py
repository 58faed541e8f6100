"""Finds a child process that keeps failing jobs that the other children complete, and replaces it.

A child can break without crashing, for example if a connection that it keeps has gone bad. It then
fails each job at once, so it is always free and gets most of the new jobs. But a healthy child that
meets a burst of bad jobs looks just the same.

So after a child has failed at least 3 different jobs of one kind in a row, it *rests*: it gets no
jobs for up to 3 s, and its siblings (the other children) get the next jobs. If it fails again after
that, the siblings' results decide:

- A sibling has completed one of those next jobs, and failed none since. The child is replaced,
  unless the worker has reached its limit of replacements for this minute.
- The siblings are still busy with older jobs. The child is replaced on suspicion, unless this
  module has replaced a child in the last 10 minutes, or more children fail that kind than run it
  without a failure.
- The siblings fail too. The jobs are to blame, and the child works on.

A *row* in this module is such a run of failures of one child.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from .lease import FAILED, Lease
from .slots import Row, Slots

log = logging.getLogger("kelpie")

_LEAST_ROW = 3  # failed jobs in a row, before a child is compared with its siblings
_LONGEST_REST = 3.0  # seconds in which a failing child gets no jobs, while its siblings try
_MINUTE = 60.0
# A worker may replace as many children a minute as it has processes, but at least this many,
# because each attempt of one job may break another child.
_LEAST_PER_MINUTE = 3
_SUSPICION_EVERY = 600.0  # seconds after any replacement in which suspicion is not enough
_KEPT_JOBS = 1000  # how many ids of failed jobs are remembered for each child
_COMPLETED = b'{"outcome":"completed"'


class Comparison:
    """Compares the children of a worker. The ledger calls it under its lock."""

    def __init__(self, children: Collection[Slots], processes: int) -> None:
        self._children = children
        self._most_per_minute = max(processes, _LEAST_PER_MINUTE)
        self._replaced_at: list[float] = []
        # For each kind that has failed: when a row of failures of each length last ended with a
        # completed job.
        self._ended_rows: dict[str, dict[int, float]] = {}

    def choose(self, choices: list[Slots], lease: Lease) -> Slots | None:
        """Return the child with the fewest jobs. A retry prefers one that has not failed it."""
        if lease.kind not in self._ended_rows:
            return min(choices, key=_load, default=None)
        return min(choices, key=lambda child: _rank(child, lease), default=None)

    def count(self, child: Slots, lease: Lease, now: float) -> None:
        """Count the outcome of a job for the child that has run it."""
        if lease.failure or not lease.settlement:
            return
        kind = lease.kind
        if lease.settlement.startswith(_COMPLETED):
            child.completed[kind] = max(child.completed.get(kind, 0.0), lease.arrived_at)
            if (row := child.rows.get(kind)) and lease not in row.older:
                del child.rows[kind]
                self._ended_rows[kind][row.length] = now
        elif lease.settlement.startswith(FAILED):
            self._count_failure(child, lease, now)

    def end_rests(self, now: float) -> None:
        for child in self._children:
            if child.rests_for and not self._rests_on(child, child.rests_for, now):
                child.rests_for = ""

    def _rests_on(self, child: Slots, kind: str, now: float) -> bool:
        """Return whether the rest goes on, because no sibling has completed a new job yet."""
        row, siblings = child.rows.get(kind), self._without_failure(kind)
        if not row or row.rested_at is None or now - row.rested_at > _LONGEST_REST:
            return False
        return bool(siblings) and not _have_completed(siblings, kind, row.rested_at)

    def _count_failure(self, child: Slots, lease: Lease, now: float) -> None:
        if lease.call and lease.call.is_counted:
            _remember(child, lease)
            return
        if not (row := child.rows.get(lease.kind)):
            running = {one for cell, one in child.leases.items() if child.child.marks[cell] > 0}
            row = child.rows[lease.kind] = Row(running)
        if not row.length or lease.id not in child.failed:
            row.length += 1
            if lease.call:
                lease.call.is_counted = True
        _remember(child, lease)
        if row.length >= self._limit(lease.kind, now) and not (child.is_retired or child.rests_for):
            self._judge(child, row, lease, now)

    def _limit(self, kind: str, now: float) -> int:
        """Return how many failures in a row make a child suspicious.

        Where many jobs are bad, healthy children have long rows too. If a child has completed a job
        after 4 failures within the last minute, the limit is 3 + 2 * 4 = 11.
        """
        ended = self._ended_rows.get(kind, {})
        recent = {length: at for length, at in ended.items() if now - at < _MINUTE}
        self._ended_rows[kind] = recent
        return _LEAST_ROW + 2 * max(recent, default=0)

    def _judge(self, child: Slots, row: Row, lease: Lease, now: float) -> None:
        """Let a child with too many failures rest. If it has rested already, maybe replace it."""
        kind, siblings = lease.kind, self._without_failure(lease.kind)
        if not siblings or (row.rested_at is not None and lease.arrived_at <= row.rested_at):
            return
        self._replaced_at = [at for at in self._replaced_at if now - at < _SUSPICION_EVERY]
        if row.rested_at is None:
            child.rests_for, row.rested_at = kind, now
        elif not _have_completed(siblings, kind, row.rested_at):
            if not self._replaced_at and self._is_exception(siblings, kind):
                self._replace(child, row, kind, now)
        elif sum(now - at < _MINUTE for at in self._replaced_at) < self._most_per_minute:
            self._replace(child, row, kind, now)
        else:
            child.rests_for, row.rested_at = kind, now

    def _without_failure(self, kind: str) -> list[Slots]:
        return [one for one in self._children if not one.is_retired and kind not in one.rows]

    def _is_exception(self, siblings: list[Slots], kind: str) -> bool:
        """Return whether at least as many children run or complete this kind as fail it."""
        failing = sum(kind in one.rows and not one.is_retired for one in self._children)
        return sum(kind in one.completed or _runs(one, kind) for one in siblings) >= failing

    def _replace(self, child: Slots, row: Row, kind: str, now: float) -> None:
        log.error(
            "replacing process %s: it has failed %d jobs of kind %s in a row, unlike the others",
            *(child.child.pid, row.length, kind),
        )
        child.is_retired = True
        self._replaced_at.append(now)


def _remember(child: Slots, lease: Lease) -> None:
    child.failed[lease.id] = None
    if len(child.failed) > _KEPT_JOBS:
        del child.failed[next(iter(child.failed))]


def _have_completed(children: list[Slots], kind: str, since: float) -> bool:
    return any(child.completed.get(kind, since) > since for child in children)


def _runs(child: Slots, kind: str) -> bool:
    return any(lease.kind == kind for lease in child.leases.values())


def _load(child: Slots) -> int:
    return len(child.leases)


def _rank(child: Slots, lease: Lease) -> tuple[bool, bool, int, int]:
    row = child.rows.get(lease.kind)
    return not child.free(), lease.id in child.failed, _load(child), row.length if row else 0
