"""When a job moves. clients/conformance/moves.json has the cases for all languages."""

from __future__ import annotations

import math
from typing import Literal, NamedTuple


class Timing(NamedTuple):
    """The times of an attempt, in seconds."""

    age: float = 0
    timeout: float = math.inf
    grace_left: float = math.inf  # the whole grace, until the worker stops
    is_leaving: bool = False  # the worker or its node stops
    grace: float = math.inf
    renewed_at: float = 0  # the age at which extra time has started the timeout again

    @property
    def is_half_over(self) -> bool:
        """Extra time does not change this, so it puts off no move."""
        return self.age >= self.timeout / 2

    @property
    def is_half_left(self) -> bool:
        """Whether a step of any allowed length would end in time."""
        return self.age - self.renewed_at < self.timeout / 2

    @property
    def longest_step(self) -> float:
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
    """Decide after a save, or before the function of a `once`.

    "leave" is a move that is recorded as an interruption. An attempt with an unstored result moves
    only if it would be cut off, since the next one will lack that result.
    """
    is_half_over, is_leaving = timing.is_half_over, timing.is_leaving
    if has_unstored:
        is_half_over = not timing.is_half_left
        is_leaving = is_leaving and timing.grace_left < timing.grace / 2
    if at == "save":
        may_move = not is_once_open
        is_due = is_leaving or (is_new and is_half_over)
    else:
        may_move = has_advanced and not is_nested
        is_due = is_half_over or (is_leaving and timing.age > timing.grace_left)
    if max_attempts == 1 or not may_move or not is_due:
        return "stay"
    return "leave" if timing.is_leaving else "move"
