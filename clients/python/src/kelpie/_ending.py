"""The two ways to end an attempt early: from outside, and by a call of its handler."""

from __future__ import annotations

from typing import NoReturn

from ._job import Job, Stopped, _stops


def stop(job: Job, reason: str) -> None:
    """End the attempt from outside. It no longer waits for the function of a `once`."""
    job._is_halted = True
    if job._resume:
        job._resume.note_halt()
    _set_stop(job, reason)
    for end_wait in job._waits.copy():
        end_wait()


def _set_stop(job: Job, reason: str) -> None:
    with _stops:
        job._stop = reason
        _stops.notify_all()
    if job._resume:
        job._resume.monitor.notify()


def leave(job: Job, settlement: bytes, reason: str) -> NoReturn:
    """End the attempt with this settlement, also if its handler catches Stopped."""
    job._ending, job._knows_stop = job._ending or settlement, True
    _set_stop(job, reason)
    raise Stopped(reason)
