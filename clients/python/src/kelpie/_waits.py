"""Handles the case that a handler itself waits for another job or for a flow.

Such a wait has two dangers. If the worker stops the handler, as after a timeout, the blocked HTTP
call must end too. And if the awaited job needs the same worker, all of the worker's slots can fill
with waiting handlers, so that no job runs. The first case is handled here, and the second gets a
warning.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from ._job import running
from ._transport import Interrupt
from ._warnings import log

T = TypeVar("T")

_warned_kinds: set[str] = set()


def warn_of_shared_slots(queue: str) -> None:
    """Warn once for each kind whose handler waits for a job that needs a slot of its worker."""
    job = running.get()
    if job and job._shares_slots_with(queue) and job.kind not in _warned_kinds:
        _warned_kinds.add(job.kind)
        log.warning(
            "task %s waits for a job of queue %s, which needs the same slots. If all slots wait "
            "like this, no job runs. Use a flow, or give that queue a worker of its own",
            *(job.kind, queue),
        )


def wait_here(wait: Callable[[float, Interrupt], T], deadline: float) -> T:
    """Block this thread. In a handler, raise Stopped as soon as the worker stops that handler."""
    interrupt, job = Interrupt(), running.get()
    if not job:
        return wait(deadline, interrupt)
    job._waits.append(interrupt.set)  # before the check, so that no stop is missed
    try:
        if job._is_halted:
            job.check()
        return wait(deadline, interrupt)
    except TimeoutError:
        if job._is_halted:
            job.check()
        raise
    finally:
        job._waits.remove(interrupt.set)
