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


def move_of(
    at: Literal["save", "once"],
    timing: Timing,
    *,
    max_attempts: int,
    is_new: bool = False,
    is_once_open: bool = False,
    has_advanced: bool = False,
    is_nested: bool = False,
) -> Literal["stay", "move", "leave"]:
    """Decide after a save, or before the function of a `once`.

    "leave" is a move that is recorded as an interruption.
    """
    is_half_over = timing.age >= timing.timeout / 2
    if at == "save":
        may_move = not is_once_open
        is_due = timing.is_leaving or (is_new and is_half_over)
    else:
        may_move = has_advanced and not is_nested
        is_due = is_half_over or (timing.is_leaving and timing.age > timing.grace_left)
    if max_attempts == 1 or not may_move or not is_due:
        return "stay"
    return "leave" if timing.is_leaving else "move"
