"""Tells the nodes the options of a worker's tasks, and warns of settings that shrink their calls.

A producer in another program does not know a task's options, such as its timeout. So each poll
carries them in a header, and the node applies them to the jobs that it hands out.

A task with `many` gets its jobs as a list in one call. Too few slots, a single attempt or the limit
of a queue keep that list short without any error, so the worker logs the cause.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Mapping, Sequence

from .._task import Handler
from .lease import Lease

log = logging.getLogger("kelpie")

_DEFINED = ("max_attempts", "timeout", "backoff", "backoff_base", "backoff_max")
_MAX_HEADER = 7500  # nginx refuses a header of over 8 KB


def definitions_header(handlers: Sequence[Handler]) -> str:
    """Return the header Kelpie-Definitions for a poll that names these kinds, in this order.

    A node then gives each job the options of its task that the enqueue has not chosen, and keeps
    the jobs of another module's function away from this worker.
    """
    options = [
        {name: one.fields[name] for name in _DEFINED if name in one.fields} for one in handlers
    ]
    modules = [{"module": one.module} if one.module else {} for one in handlers]
    indexes: dict[tuple[tuple[str, object], ...], list[int]] = {}
    for index, fields in (*enumerate(options), *enumerate(modules)):
        if fields:
            indexes.setdefault(tuple(fields.items()), []).append(index)
    text = ""
    for pairs, kinds in indexes.items():
        entry = json.dumps(dict(pairs, kinds=kinds), separators=(",", ":"))
        if len(text) + len(entry) > _MAX_HEADER:
            log.warning("a poll has no room for the definitions of all tasks: split this worker")
            break
        text += "," + entry
    return text and f"[{text[1:]}]"


def warn_of_small_calls(handler: Handler, slots: int) -> None:
    """Say why a task with `many` will get fewer jobs in a call."""
    if handler.runs_once:
        log.warning(
            "task %s has one attempt, and a job runs its last attempt alone: raise max_attempts",
            handler.kind,
        )
    if handler.many > slots:
        log.warning(
            "task %s has many=%d, but a call gets at most %d jobs: raise --concurrency",
            *(handler.kind, handler.many, slots),
        )


class CallSizes:
    """Warns once for each kind with `many` whose calls a limit keeps from filling."""

    def __init__(self, handlers: Mapping[str, Handler], slots: int = 0) -> None:
        # The expected call size of each kind with `many`. A kind is removed once it has had its
        # warning.
        self._sizes = {kind: min(one.many, slots) for kind, one in handlers.items() if one.many}

    def check_limit(self, alive: Callable[[], list[Lease]]) -> None:
        """After a poll that a queue's limit has held back, warn if the limit keeps calls small."""
        leases = alive() if self._sizes else []
        for kind, queue in {(lease.kind, lease.queue) for lease in leases}:
            count = sum(lease.queue == queue for lease in leases)
            if count < self._sizes.get(kind, 0):
                log.warning(
                    "task %s: a limit leaves this worker %d jobs of queue %s, but a call takes %d."
                    " Each call waits for the whole many_wait: raise the limit, or lower many",
                    *(kind, count, queue, self._sizes.pop(kind)),
                )
