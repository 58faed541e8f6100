"""How much work a worker holds beyond its slots, so that it does not wait for the network."""

from __future__ import annotations

from .protocol import AHEAD_TIME

# All times are seconds. A job that has waited for 0.1 goes back, so the bounds are below that.
_MOST_REACH = 0.05
_POLLS_IN_REACH = 4  # the next poll begins when half is left, and may wait behind another write
_LONGEST_JOB = 0.07
_POLLS_IN_LONGEST_JOB = 10  # a longer job loses under a tenth by waiting for a poll
_POLL_TIME_STEP = 0.0005  # the most that one poll adds to the estimate


class Reach:
    def __init__(self) -> None:
        self._poll_time = 0.0

    def note_poll(self, seconds: float) -> None:
        """Note a poll with a full answer. It may have waited, so a long time counts little."""
        self._poll_time = min(seconds, self._poll_time + _POLL_TIME_STEP)

    def jobs(self, concurrency: int, mean_time: float) -> float:
        """Return how many jobs should wait for so many slots."""
        if mean_time > self._time_of(_POLLS_IN_LONGEST_JOB, _LONGEST_JOB):
            return 0
        reach = self._time_of(_POLLS_IN_REACH, _MOST_REACH)
        return max(concurrency * reach / max(mean_time, 1e-6), 1)

    def _time_of(self, polls: int, most: float) -> float:
        return min(max(polls * self._poll_time, AHEAD_TIME), most)
