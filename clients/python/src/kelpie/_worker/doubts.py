"""Finds the jobs whose answers are ambiguous, because a handler has changed its list in place.

A task with `many` returns its answers (results or exceptions) by position. Suppose that it gets [b,
a], sorts that list in place, and returns an error at index 0. That index may mean b or a, and a
wrong guess would complete a job that has failed. So both jobs are *in doubt*, and calls.py runs
each of them again alone.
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
    """Return the jobs with an ambiguous answer, and for each whether an error is involved.

    `before` is the list that the handler got, and `after` is that list when the handler returned. A
    job is not in doubt if all answers that could be meant for it are the same object.
    """
    found = {}
    for old, others in _possible_places(list(map(id, before)), list(map(id, after))):
        job, own = jobs[old], answers[old]
        different = [answers[place] for place in others if answers[place] is not own]
        has_error = any(isinstance(one, BaseException) for one in (own, *different))
        # Mixing up two results does no harm if no result is stored. A flow stores all results.
        answer_matters = has_error or handler.keeps_result or job.flow or job._is_awaited
        if different and answer_matters:
            found[job] = has_error
    return found


def _possible_places(before: list[int], after: list[int]) -> Iterator[tuple[int, list[int]]]:
    """Yield the old index of each item, and the indexes at which the item may be now.

    The lists contain the `id()` of the items. Items that have kept their index may be left out.
    """
    if before == after:
        return
    if sorted(before) == sorted(after):  # the same items in another order
        old_places: dict[int, deque[int]] = defaultdict(deque)  # two items can be one object
        for place, item in enumerate(before):
            old_places[item].append(place)
        for place, item in enumerate(after):
            yield old_places[item].popleft(), [place]
        return
    # Items were removed, added or replaced, so any changed index may belong to any of them.
    changed = list(range(len(before)))
    if len(before) == len(after):
        changed = [place for place in changed if before[place] != after[place]]
    for place in changed:
        yield place, changed
