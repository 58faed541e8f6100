"""Finds the jobs whose answers are ambiguous, because a handler has changed its list in place.

A handler sorts [b, a], and returns an error in the first place. That place may mean b or a, and a
guess could complete a job that has failed. So both jobs are in doubt, and each runs again alone.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Any

from .._job import Job
from .._task import Handler


def in_doubt(
    handler: Handler, jobs: list[Job], before: list[Any], after: list[Any], answers: list[Any]
) -> dict[Job, bool]:
    """Return the jobs with an ambiguous answer, and for each whether an error is involved."""
    found = {}
    for old, others in _possible_places(list(map(id, before)), list(map(id, after))):
        job, own = jobs[old], answers[old]
        different = [answers[place] for place in others if answers[place] is not own]
        has_error = any(isinstance(one, BaseException) for one in (own, *different))
        if different and (has_error or handler.keeps_result or job.flow):
            found[job] = has_error
    return found


def _possible_places(before: list[int], after: list[int]) -> Iterator[tuple[int, list[int]]]:
    """Yield the old place of each item that may have moved, and the places that it may have now."""
    if before == after:
        return
    if sorted(before) == sorted(after):
        old_places: dict[int, deque[int]] = defaultdict(deque)  # two items can be one object
        for place, item in enumerate(before):
            old_places[item].append(place)
        for place, item in enumerate(after):
            yield old_places[item].popleft(), [place]
        return
    # Items were removed, added or replaced, so nobody can tell which one has gone where.
    changed = list(range(len(before)))
    if len(before) == len(after):
        changed = [place for place in changed if before[place] != after[place]]
    for place in changed:
        yield place, changed
