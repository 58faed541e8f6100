"""Runs two attempts of one job at the same time, for `Recorder.drain(overlap=True)`.

In production, a job can be given to a second worker while its first attempt still runs. A handler
that checks "is the mail sent?" and then sends it would send it twice. A test finds that mistake
only if both attempts check before either of them sends. So this module keeps the two threads of a
`def` handler in step.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import threading
import time
from collections.abc import Callable

from .._attempt import Outcome, arun
from .._hooks import Hooks
from .._job import Job
from .._task import Handler
from .._threads import in_wait_thread

_PAUSE = 0.002  # seconds; a call into C code that takes this long, such as I/O, counts as a pause
_MAX_PAUSES = 10  # the threads wait for each other only at their first pauses
_START_PATIENCE = 1.0
# seconds; short, because the other thread may wait for a lock that this thread holds
_PATIENCE = 0.2


async def run_together(hooks: Hooks, handler: Handler, job: Job, stale: Job) -> Outcome:
    """Run both attempts, and return the outcome of `job` when both have ended."""
    barrier = threading.Barrier(2)

    async def in_thread(call: Callable[[], Outcome]) -> Outcome:
        context = contextvars.copy_context()
        return await in_wait_thread(lambda: context.run(_Pace(barrier).run, call))

    ignored, outcome = await asyncio.gather(
        arun(hooks, handler, stale, in_thread), arun(hooks, handler, job, in_thread)
    )
    return ignored if isinstance(ignored.error, KeyboardInterrupt) else outcome


class _Pace:
    """Makes a thread wait for the other thread at its start, and after each of its first pauses.

    A common start is not enough. On a busy machine, one thread can check, pause and act before the
    other thread gets the CPU. A profile function notices the pauses.
    """

    def __init__(self, barrier: threading.Barrier) -> None:
        self._barrier = barrier
        self._called_at = time.monotonic()
        self._pauses = 0

    def run(self, call: Callable[[], Outcome]) -> Outcome:
        self._meet(_START_PATIENCE)
        sys.setprofile(self._on_event)
        try:
            return call()
        finally:
            sys.setprofile(None)
            self._barrier.abort()

    def _on_event(self, frame: object, event: str, argument: object) -> None:
        if event == "c_return" and time.monotonic() - self._called_at >= _PAUSE:
            self._pauses += 1
            self._meet(_PATIENCE)
            time.sleep(_PAUSE)  # the other thread may only have waited for the CPU
            if self._pauses == _MAX_PAUSES or self._barrier.broken:
                sys.setprofile(None)
        self._called_at = time.monotonic()

    def _meet(self, patience: float) -> None:
        with contextlib.suppress(threading.BrokenBarrierError):
            self._barrier.wait(patience)
