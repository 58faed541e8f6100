"""Holds the jobs of a poll against the options of their tasks."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any

from .._task import Handler
from .lease import Lease

log = logging.getLogger("kelpie")

_DEFAULTS = {
    "timeout": "1800000ms",
    "backoff": "quadratic",
    "backoff_base": "1000ms",
    "backoff_max": "86400000ms",
}
_COMPARED = ("max_attempts", *_DEFAULTS)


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


class Definitions:
    """Warns once for each kind whose jobs have other options than its task."""

    def __init__(self, handlers: Mapping[str, Handler], slots: int = 0) -> None:
        self._unwarned = {
            kind: defined
            for kind, handler in handlers.items()
            if (defined := {k: v for k, v in handler.fields.items() if k in _COMPARED})
        }
        # The size of each kind with `many`, until the warning about a limit.
        self._sizes = {kind: min(one.many, slots) for kind, one in handlers.items() if one.many}

    def check_limit(self, alive: Callable[[], list[Lease]]) -> None:
        """Call it when the limit of a queue holds jobs back."""
        leases = alive() if self._sizes else []
        for kind, queue in {(lease.kind, lease.queue) for lease in leases}:
            count = sum(lease.queue == queue for lease in leases)
            if count < self._sizes.get(kind, 0):
                log.warning(
                    "task %s: a limit leaves this worker %d jobs of queue %s, but a call takes %d."
                    " Each call waits for the whole many_wait: raise the limit, or lower many",
                    *(kind, count, queue, self._sizes.pop(kind)),
                )

    def check(self, job: dict[str, Any]) -> None:
        if defined := self._unwarned.get(job["kind"]):
            self._compare(job, defined)

    def _compare(self, job: dict[str, Any], defined: dict[str, Any]) -> None:
        actual = {"max_attempts": job["max_attempts"], **_DEFAULTS, **job["options"]}
        differences = [
            f"{name} {actual[name]}, defined as {value}"
            for name, value in defined.items()
            if actual[name] != value
        ]
        if differences:
            del self._unwarned[job["kind"]]
            log.warning(
                "the definition of kind %s differs from job %s, which keeps its options: %s",
                *(job["kind"], job["id"], "; ".join(differences)),
            )
