"""Limits how long a `once` or a wait for a signal waits for the running calls of `once`.

A nested call that has lost its context may not be recognized as nested (see _nesting.py). It would
then wait for the very function that called it. So the wait ends when the oldest running call is
*overdue*, which normally means that it has run for half of the job's timeout.

For example, a job has a timeout of 100 s, and the function of `once("pay", ...)` starts at second
20. At second 60 that function calls `once("receipt", ...)` without its context. The job should
yield (end its run and resume later), so "receipt" waits for "pay". At second 70 "pay" is overdue,
and "receipt" starts. "pay" still needs time for the rest of its work, so the attempt also asks its
node to restart the timeout.
"""

from __future__ import annotations

import math

from ._monitor import Monitor
from ._moves import Timing
from ._saved import Saved
from ._threads import start_in_wait_thread

_LAST_PART = 0.1  # the share of the timeout that counts as its last part
# Seconds between two checks. A shutdown shortens the limit of a wait, but does not wake the waiter.
_LOOK_EVERY = 0.25


class Patience:
    """Decides when a wait for the running calls of `once` has lasted long enough.

    Callers must hold the lock of the monitor. They are woken through the monitor when the decision
    may have changed. In each method, `since` is the age of the attempt when the oldest running call
    started.
    """

    def __init__(self, saved: Saved, monitor: Monitor) -> None:
        self.is_asking = False  # a request for extra time is under way
        self._saved = saved
        self._monitor = monitor

    def ends_for_once(self, timing: Timing, since: float) -> bool:
        """Return whether a waiting `once` should start anyway. If so, ask for extra time."""
        is_over = self._has_passed(timing, since + timing.longest_step)
        if is_over:
            self.ask_for_time(timing)
        return is_over

    def ends_for_wait(self, timing: Timing, since: float) -> bool:
        """Return whether a wait for a signal should give up on the running calls.

        Giving up ends the attempt, which may interrupt a call that is only slow. So the oldest call
        must have run for half of the timeout, and the last tenth of the timeout must have begun
        too. A request for extra time is awaited first, because it may postpone that last tenth.
        """
        is_over = self._has_passed(timing, since + timing.timeout / 2)
        return is_over and _until_last_part(timing) <= 0 and not self.is_asking

    def ask_for_time(self, timing: Timing) -> None:
        """Ask the node to restart the timeout, in a thread, so that the caller does not block.

        A node grants that only after half of the timeout, so no request is sent earlier.
        """
        if timing.is_half_over and self._saved.may_ask_for_time and not self.is_asking:
            start_in_wait_thread(self._ask)
            self.is_asking = True

    def _has_passed(self, timing: Timing, limit: float) -> bool:
        """Return whether the attempt has reached the age `limit`, and schedule the next check.

        If the last tenth of the timeout begins before the limit, this asks for extra time, so that
        the job does not time out while it waits. Without a timeout, as in a test, no limit applies.
        """
        if timing.timeout == math.inf:
            return False
        left, until_last_part = limit - timing.age, _until_last_part(timing)
        if left > 0 and until_last_part <= 0:
            self.ask_for_time(timing)
        self._monitor.notify_in(min(t for t in (left, until_last_part, _LOOK_EVERY) if t > 0))
        return left <= 0

    def _ask(self) -> None:
        """Send the request for extra time, and then wake the waiting calls."""
        try:
            self._saved.ask_for_time()
        finally:
            with self._monitor.lock:
                self.is_asking = False
                self._monitor.notify()


def _until_last_part(timing: Timing) -> float:
    """Return the seconds until the last tenth of the timeout begins. Within it, 0 or less."""
    return timing.renewed_at + timing.timeout * (1 - _LAST_PART) - timing.age
