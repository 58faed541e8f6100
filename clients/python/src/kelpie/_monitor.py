"""A lock and a condition that both threads and coroutines can wait for.

One handler can use both. For example, a coroutine in `aonce` may have to wait until a `once` in a
thread has saved its result. threading.Condition would block the event loop, and asyncio.Condition
does not work across threads.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent import futures
from concurrent.futures import Future


class Monitor:
    """Lets callers wait until a condition holds, and checks it again after each `notify`.

    A coroutine waits without a thread, so waiting calls never use up the threads that saves need.
    """

    def __init__(self, patience: float | None, give_up: Callable[[], None]) -> None:
        """After `patience` seconds without a `notify`, a waiter calls `give_up` and checks again.

        With None, a waiter never gives up.
        """
        self._patience = patience
        self._give_up = give_up
        self.lock = threading.RLock()
        self._change: Future[None] | None = None
        self._has_timer = False

    def notify(self) -> None:
        """Wake all waiters, so that they check their conditions again."""
        with self.lock:
            change, self._change = self._change, None
            if change:
                change.set_result(None)

    def notify_in(self, delay: float) -> None:
        """Call `notify` after `delay` seconds. Do nothing if such a timer is already running."""
        with self.lock:
            if not self._has_timer:
                timer = threading.Timer(delay, self._end_timer)
                timer.daemon = True
                timer.start()
                self._has_timer = True

    def wait(self, is_ready: Callable[[], bool]) -> None:
        """Call `is_ready` with the lock, now and after each `notify`, until it returns True."""
        while change := self._next_change(is_ready):
            try:
                change.result(self._patience)
            except futures.TimeoutError:
                self._give_up()

    async def async_wait(self, is_ready: Callable[[], bool]) -> None:
        while change := self._next_change(is_ready):
            try:
                await asyncio.wait_for(asyncio.wrap_future(change), self._patience)
            except asyncio.TimeoutError:
                self._give_up()

    def _end_timer(self) -> None:
        with self.lock:
            self._has_timer = False
            self.notify()

    def _next_change(self, is_ready: Callable[[], bool]) -> Future[None] | None:
        """Return None if the condition holds, or else a future that the next `notify` completes.

        Both happen under the lock, so that no `notify` is missed between the check and the wait.
        """
        with self.lock:
            if is_ready():
                return None
            if not self._change:
                self._change = Future()
                self._change.set_running_or_notify_cancel()  # so no waiter can cancel it
            return self._change
