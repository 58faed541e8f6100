"""Decides when a long job yields. The identifiers call that a "move".

A job yields when it ends its run early, and resumes from its saved values on any worker. That
spends no attempt. A *step* here is the work between two saves, or the function of one `once`.
Yielding between two steps keeps a timeout or a shutdown from interrupting the job in mid-step.

For example, a job with a timeout of 100 s saves a new value at second 49, and goes on. If it saves
a new value at second 50, it yields, and resumes with a fresh timeout. If its worker is shutting
down, it yields at its next save.

The Go, Python and TypeScript tests share their cases in clients/conformance/moves.json.
"""

from __future__ import annotations

import math
from typing import Literal, NamedTuple


class Timing(NamedTuple):
    """The times of an attempt, in seconds.

    The grace is how long a worker that shuts down lets its handlers run.
    """

    age: float = 0  # since the handler started
    timeout: float = math.inf
    grace_left: float = math.inf  # equals `grace` until the worker begins to shut down
    is_leaving: bool = False  # the worker shuts down, or its node drains or stops
    grace: float = math.inf
    renewed_at: float = 0  # the age at which a save last restarted the timeout

    @property
    def is_half_over(self) -> bool:
        """Whether the attempt has run for half of its timeout.

        This ignores a restart of the timeout, so that extra time does not postpone a yield.
        """
        return self.age >= self.timeout / 2

    @property
    def is_half_left(self) -> bool:
        """Whether over half of the timeout is left, counted from its last restart.

        A step may take up to half of the timeout, so a step that starts now would end in time.
        """
        return self.age - self.renewed_at < self.timeout / 2

    @property
    def longest_step(self) -> float:
        """How long the function of a `once` may take before it counts as overdue.

        That is half of the timeout. During a shutdown it is at most half of the grace.
        """
        has_stopped = self.grace_left < self.grace
        return (min(self.timeout, self.grace) if has_stopped else self.timeout) / 2


def move_of(
    at: Literal["save", "once"],
    timing: Timing,
    *,
    max_attempts: int,
    is_new: bool = False,
    is_once_open: bool = False,
    has_advanced: bool = False,
    is_nested: bool = False,
    has_unstored: bool = False,
) -> Literal["stay", "move", "leave"]:
    """Decide whether the job yields, either after a save or before the function of a `once`.

    Return "stay" to go on, and "move" to yield. "leave" is a yield during a shutdown or a drain,
    which the node records as an interruption.

    Args:
        is_new: This save has changed the stored value.
        is_once_open: A call of `once` has not finished yet.
        has_advanced: This attempt has saved a new value.
        is_nested: This `once` is called by the function of another `once`.
        has_unstored: This attempt holds a result of `once` that could not be stored.
    """
    is_half_over, is_leaving = timing.is_half_over, timing.is_leaving
    if has_unstored:
        # The next run would lack that result, so yield only if the next step could be cut off. A
        # step may take up to half of the timeout, or half of the grace during a shutdown (see
        # longest_step). So both conditions are narrowed: they hold only once the time that is left
        # is too short for such a step. A Go job differs, and never yields in this case.
        is_half_over = not timing.is_half_left
        is_leaving = is_leaving and timing.grace_left < timing.grace / 2
    if at == "save":
        may_move = not is_once_open  # an interrupted `once` would run its function again
        # Only progress earns a fresh timeout. Otherwise a stuck job would never time out.
        earns_fresh_timeout = is_new and is_half_over
        is_due = is_leaving or earns_fresh_timeout
    else:
        # Without progress, the next run would only get to this point again. A yield in a nested
        # `once` would interrupt the outer function.
        may_move = has_advanced and not is_nested
        # A short job may still finish during a shutdown. A job counts as long if it has already run
        # for longer than the grace that is left.
        may_outlast_grace = is_leaving and timing.age > timing.grace_left
        is_due = is_half_over or may_outlast_grace
    # A job with one attempt must never start a second time.
    if max_attempts == 1 or not may_move or not is_due:
        return "stay"
    return "leave" if timing.is_leaving else "move"
