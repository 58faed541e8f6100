"""Finds out whether a call comes from the function of a `once`. It must not wait for that one.

A context variable tells, but most threads start without the context. There a call counts as
nested while a `once` runs in the job's context or in another pool. The threads of one pool count
as siblings. If that guess is wrong, _patience.py ends the wait.
"""

from __future__ import annotations

import contextlib
import re
import threading
from collections.abc import Collection, Iterator
from contextvars import ContextVar

from ._job import Job, running

_around: ContextVar[tuple[Caller, ...]] = ContextVar("kelpie.once", default=())
_THREAD_NUMBER = re.compile(r"^Thread-\d+|\d+$")  # "Thread-7 (work)", "ThreadPoolExecutor-0_7"


class Caller:
    """Where a `once` or a wait is called. `others` are the calls of `once` that may be above it."""

    def __init__(self, job: Job, others: Collection[Caller], *, blocks: bool) -> None:
        self.started_at = 0.0  # the age of the attempt at the call of its function
        self.is_left_behind = False  # the handler had ended before the call
        self._thread = threading.current_thread()
        self._pool = _THREAD_NUMBER.sub("", self._thread.name)
        self._has_context = running.get() is job
        parents = [other for other in _around.get() if other in others]
        parents = parents or [other for other in others if self._may_hold_up(other, blocks)]
        self.is_nested = bool(parents)
        self._outer_pools: set[str] = set()
        for parent in parents:
            self._outer_pools |= {parent._pool, *parent._outer_pools}

    @contextlib.contextmanager
    def as_parent(self) -> Iterator[None]:
        token = _around.set((*_around.get(), self))
        try:
            yield
        finally:
            _around.reset(token)

    def _may_hold_up(self, other: Caller, blocks: bool) -> bool:
        if blocks and other._thread is self._thread:
            return True
        if self._has_context:
            return False
        return other._has_context or self._pool not in (other._pool, *other._outer_pools)
