"""The two ways to end an attempt before its handler has returned.

`stop` comes from outside: for example, the worker calls it when the job times out. `leave` comes
from a call that the handler makes: for example, `job.wait_for` ends the attempt to wait for a
signal. After either, `job.check()` raises Stopped.
"""

from __future__ import annotations

from typing import NoReturn

from ._job import Job, Stopped, _stops


def stop(job: Job, reason: str) -> None:
    """End the attempt from outside, and wake the handler if it waits for another job or a flow.

    The attempt then does not wait for running functions of `once` to finish.
    """
    job._is_halted = True
    if job._resume:
        job._resume.note_halt()
    _set_stop(job, reason)
    for end_wait in job._waits.copy():
        end_wait()


def _set_stop(job: Job, reason: str) -> None:
    """Record why the handler must end, and wake the calls that sleep or wait for a `once`."""
    with _stops:
        job._stop = reason
        _stops.notify_all()
    if job._resume:
        job._resume.monitor.notify()


def leave(job: Job, settlement: bytes, reason: str) -> NoReturn:
    """End the attempt from within its handler, and raise Stopped.

    `settlement` is the outcome that the worker reports to the node. It is recorded in the job, so
    that it counts even if the handler catches Stopped. The first settlement wins.
    """
    job._ending, job._knows_stop = job._ending or settlement, True
    _set_stop(job, reason)
    raise Stopped(reason)
