"""The outcomes of attempts that the parent decides, because their handlers have not."""

from __future__ import annotations

import logging
from typing import NamedTuple

from .._attempt import RELEASED, STOPPED, log_failure
from .._codec import encode
from .lease import Lease
from .protocol import Failure

log = logging.getLogger("kelpie")

CRASHED = b'{"outcome":"crashed"'
BEHIND_OLDER = b'{"outcome":"snoozed","after":"1000ms"}'  # a release would come back at once
CANCELLED = "the job was cancelled"
TIME_IS_OVER = "the time for this attempt is over"
WORKER_STOPS = "the worker stops"


class Ending(NamedTuple):
    settlement: bytes
    failure: Failure | None = None
    """For the error hooks."""


def timed_out(lease: Lease) -> Ending:
    message = "the task did not return in time"
    if lease.has_all_stacks:
        message += "\n\nIts process did not answer. These stacks may belong to other jobs in it."
    if lease.stack:
        message += f"\n\nTraceback (most recent call last):\n{lease.stack[-3000:]}"
    return _failed(lease, "TimedOut", message, f"TimedOut: {message}")


def interrupted(lease: Lease) -> Ending:
    """A job that has started and may run only once must not return to its queue."""
    if lease.lost or lease.is_cancelled:
        return Ending(RELEASED)
    if not lease.once:
        return Ending(STOPPED if lease.stop_reason == WORKER_STOPS else RELEASED)
    message = f"may run only once, and {lease.stop_reason or 'a stuck handler blocks its process'}"
    return _failed(lease, "Stopped", message, message)


def crashed(lease: Lease, how: str) -> Ending:
    message = f"its process ended with {how}"
    log.error("job %s (%s) has crashed: %s", lease.id, lease.kind, message)
    is_failure = not lease.lost and not lease.is_cancelled
    settlement = b'%b,"error":%b}' % (CRASHED, encode(message))
    return Ending(settlement, ("ChildProcessError", message) if is_failure else None)


def _failed(lease: Lease, name: str, message: str, error: str) -> Ending:
    log_failure(lease.fields(), error)
    return Ending(encode({"outcome": "failed", "error": error}), (name, message))
