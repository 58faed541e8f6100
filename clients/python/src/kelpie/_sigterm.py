"""Keeps a job from failing because a shutdown has killed a program that its handler started.

Some supervisors, such as systemd, send SIGTERM to all processes of a worker. If a handler is
running ffmpeg, ffmpeg dies and the handler raises an error. But the job is not at fault, so it
should return to its queue without spending an attempt, as in any planned stop.

The signal may reach the program before it reaches the worker. So after such an error, the attempt
waits up to 1 s to see whether the worker stops too.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import time
from collections.abc import Iterator

from ._errors import members_of
from ._job import Job, Snooze

RETURN_CODES = (-15, 143)
"""The return codes of a program that has died of SIGTERM, and of a shell whose program has."""

_WAIT = 1.0  # seconds to wait for the stop of the worker
_EXIT_WAIT = 0.2  # seconds to wait for a program's exit, which comes a moment after its output ends
_LOOK_EVERY = 0.02
_MOST_CAUSES = 5


def is_from_stop(job: Job, error: BaseException) -> bool:
    """Whether a handler has failed because the stop of its worker has ended its program."""
    if not _may_return(job, error):
        return False
    for pause in _pauses(job, error):
        time.sleep(pause)
    return _has_sigterm(job, error) and job._timing().is_leaving


async def ais_from_stop(job: Job, error: BaseException) -> bool:
    if not _may_return(job, error):
        return False
    with contextlib.suppress(asyncio.CancelledError):  # the job was stopped, and needs its outcome
        for pause in _pauses(job, error):
            await asyncio.sleep(pause)
    return _has_sigterm(job, error) and job._timing().is_leaving


def _may_return(job: Job, error: BaseException) -> bool:
    """Return whether the job may go back to its queue. A job with one attempt must not."""
    return not (isinstance(error, Snooze) or job._stop or job._is_test or job.max_attempts == 1)


def _has_sigterm(job: Job, error: BaseException) -> bool:
    return job._has_terminated_program() or _names_sigterm(error)


def _names_sigterm(error: BaseException | None, depth: int = 0) -> bool:
    """Return whether the error, or one of its causes, reports a program that SIGTERM has ended.

    This finds programs that the worker cannot tie to the job, such as programs that the handler's
    own threads have started.
    """
    if error is None or depth > _MOST_CAUSES:
        return False
    if isinstance(error, subprocess.CalledProcessError):
        return error.returncode in RETURN_CODES
    causes = (error.__cause__ or error.__context__, *members_of(error))
    return any(_names_sigterm(cause, depth + 1) for cause in causes)


def _pauses(job: Job, error: BaseException) -> Iterator[float]:
    """Yield the times to sleep: until the program has exited, and then until the worker stops.

    The caller sleeps, so that the same logic serves threads and asyncio.
    """
    began = time.monotonic()
    while job._has_terminated_program() is None and time.monotonic() < began + _EXIT_WAIT:
        yield _LOOK_EVERY
    if _has_sigterm(job, error):
        while not job._stop and not job._timing().is_leaving and time.monotonic() < began + _WAIT:
            yield _LOOK_EVERY
