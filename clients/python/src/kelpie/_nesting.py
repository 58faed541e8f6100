"""Finds out whether a `once` or a wait is nested: called by the function of another `once`.

Before a job ends its run early, new calls wait for the running ones (see _resume.py). A nested call
must not wait. If the function of `once("order", ...)` calls `once("charge", ...)`, and "charge"
waited for "order", neither would ever finish.

A context variable lists the calls of `once` around the current code. But most threads start without
the context of their creator, so for such a thread this module guesses from thread names. Its call
counts as nested while a `once` runs in the job's context, or in another thread pool. The threads of
one pool count as siblings, which are not nested in each other. If a nested call is missed,
_patience.py ends the deadlock after a while.
"""

from __future__ import annotations

import contextlib
import re
import threading
from collections.abc import Collection, Iterator
from contextvars import ContextVar

from ._job import Job, running

# The calls of `once` whose functions enclose the current code, the outermost first.
_around: ContextVar[tuple[Caller, ...]] = ContextVar("kelpie.once", default=())
# A thread's name without its number identifies its pool: "Thread-7 (work)",
# "ThreadPoolExecutor-0_7"
_THREAD_NUMBER = re.compile(r"^Thread-\d+|\d+$")


class Caller:
    """The place from which a `once` or a wait is called: its thread, and the calls around it."""

    def __init__(self, job: Job, others: Collection[Caller], *, blocks: bool) -> None:
        """Describe the current thread or task.

        `others` are the calls of `once` whose functions are running, and so could enclose this
        call. `blocks` is true if this call blocks its thread, and false if it is awaited.
        """
        self.started_at = 0.0  # the age of the attempt when the function of this `once` started
        self.is_left_behind = False  # the handler had ended before the call
        self._thread = threading.current_thread()
        self._pool = _THREAD_NUMBER.sub("", self._thread.name)
        self._has_context = running.get() is job
        parents = [other for other in _around.get() if other in others]
        parents = parents or [other for other in others if self._may_hold_up(other, blocks)]
        self.is_nested = bool(parents)
        self._outer_pools: set[str] = set()  # the pools of all calls around this one
        for parent in parents:
            self._outer_pools |= {parent._pool, *parent._outer_pools}

    @contextlib.contextmanager
    def as_parent(self) -> Iterator[None]:
        """Within this block, calls that inherit the context count as nested in this `once`."""
        token = _around.set((*_around.get(), self))
        try:
            yield
        finally:
            _around.reset(token)

    def _may_hold_up(self, other: Caller, blocks: bool) -> bool:
        """Guess whether `other` cannot finish before this call does, though no context says so."""
        if blocks and other._thread is self._thread:
            return True  # `other` cannot go on while this call blocks its thread
        if self._has_context:
            return False  # the context would list `other` if this call were nested in it
        # This thread has no context, so `other` may have started it. The exception is a thread of
        # the same pool as `other`, or as a call around `other`.
        return other._has_context or self._pool not in (other._pool, *other._outer_pools)
