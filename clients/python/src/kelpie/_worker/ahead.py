"""Decides how many jobs a worker prefetches, so that its slots do not idle during a poll.

Suppose that a child has 8 slots, its jobs take 2 ms, and a poll takes 1 ms. The child should then
hold 20 ms of work in reserve, which is 80 jobs. That time is called the *reach*. It grows to 50 ms
if polls are slow. Longer jobs are not prefetched, here from 20 ms on, because they gain little from
it.
"""

from __future__ import annotations

from .protocol import AHEAD_TIME

# All times are in seconds. A prefetched job that has waited for 0.1 s is given back, so the upper
# bounds stay below that.
_MOST_REACH = 0.05
# The reach covers this many polls, because the next poll begins only when half of the reserve is
# left, and may wait behind another write.
_POLLS_IN_REACH = 4
_LONGEST_JOB = 0.07
# A job that lasts longer than this many polls loses under a tenth of its time to a poll.
_POLLS_IN_LONGEST_JOB = 10
_POLL_TIME_STEP = 0.0005  # the most that one poll adds to the estimate


class Reach:
    def __init__(self) -> None:
        self._poll_time = 0.0

    def note_poll(self, seconds: float) -> None:
        """Note the duration of a poll that has returned as many jobs as it asked for.

        Such a poll may still have waited for jobs. So the estimate falls at once, but rises slowly.
        """
        self._poll_time = min(seconds, self._poll_time + _POLL_TIME_STEP)

    def jobs(self, concurrency: int, mean_time: float) -> float:
        """Return how many jobs to prefetch for so many slots, if a job takes `mean_time`."""
        if mean_time > self._time_of(_POLLS_IN_LONGEST_JOB, _LONGEST_JOB):
            return 0
        reach = self._time_of(_POLLS_IN_REACH, _MOST_REACH)
        return max(concurrency * reach / max(mean_time, 1e-6), 1)

    def _time_of(self, polls: int, most: float) -> float:
        """Return the duration of so many polls, but at least 20 ms and at most `most`."""
        return min(max(polls * self._poll_time, AHEAD_TIME), most)
