"""Bounds the waits for the started calls of `once`.

A caller that has lost its context does not count as nested, and would wait for its own parent. So
a wait ends when the oldest call has run longer than a step may. The parent then needs time for the
rest of its work, so the attempt asks its node for extra time.
"""

from __future__ import annotations

import math

from ._monitor import Monitor
from ._moves import Timing
from ._saved import Saved
from ._threads import start_in_wait_thread

_LAST_PART = 0.1  # of the timeout
_LOOK_EVERY = 0.25  # seconds; a stop shortens a wait, and does not wake it


class Patience:
    """Its callers hold the lock of the monitor. It wakes them when an answer may have changed.

    `since` is the age of the attempt at the start of the oldest call.
    """

    def __init__(self, saved: Saved, monitor: Monitor) -> None:
        self.is_asking = False  # the node has not answered yet
        self._saved = saved
        self._monitor = monitor

    def ends_for_once(self, timing: Timing, since: float) -> bool:
        is_over = self._has_passed(timing, since + timing.longest_step)
        if is_over:
            self.ask_for_time(timing)
        return is_over

    def ends_for_wait(self, timing: Timing, since: float) -> bool:
        """A wait for a signal ends the attempt, which may interrupt a call that is only slow.

        So it also holds out until the last part of the timeout.
        """
        is_over = self._has_passed(timing, since + timing.timeout / 2)
        return is_over and _until_last_part(timing) <= 0 and not self.is_asking

    def ask_for_time(self, timing: Timing) -> None:
        if timing.is_half_over and self._saved.may_ask_for_time and not self.is_asking:
            start_in_wait_thread(self._ask)
            self.is_asking = True

    def _has_passed(self, timing: Timing, limit: float) -> bool:
        if timing.timeout == math.inf:
            return False
        left, until_last_part = limit - timing.age, _until_last_part(timing)
        if left > 0 and until_last_part <= 0:
            self.ask_for_time(timing)
        self._monitor.notify_in(min(t for t in (left, until_last_part, _LOOK_EVERY) if t > 0))
        return left <= 0

    def _ask(self) -> None:
        try:
            self._saved.ask_for_time()
        finally:
            with self._monitor.lock:
                self.is_asking = False
                self._monitor.notify()


def _until_last_part(timing: Timing) -> float:
    return timing.renewed_at + timing.timeout * (1 - _LAST_PART) - timing.age
