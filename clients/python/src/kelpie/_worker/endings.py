"""Builds the outcome of an attempt whose handler has not delivered one.

Normally the child process reports how a handler has ended. But a handler may time out, be
interrupted by a shutdown, or crash its process. The node must still learn what became of the job,
so the parent writes the settlement (the JSON of the outcome) itself.
"""

from __future__ import annotations

import logging
from typing import NamedTuple

from .._attempt import RELEASED, STOPPED, log_failure
from .._codec import encode
from .lease import Lease
from .protocol import Failure

log = logging.getLogger("kelpie")

CRASHED = b'{"outcome":"crashed"'
# For a job that could not start because an older attempt, or an earlier job of its ordered group,
# still runs here. It is snoozed, because a released job would come back at once.
BEHIND_OLDER = b'{"outcome":"snoozed","after":"1000ms"}'
# The reasons for which a handler is stopped.
CANCELLED = "the job was cancelled"
TIME_IS_OVER = "the time for this attempt is over"
WORKER_STOPS = "the worker stops"


class Ending(NamedTuple):
    settlement: bytes
    failure: Failure | None = None
    """The error to pass to the app's error hooks, if the attempt counts as failed."""


def timed_out(lease: Lease) -> Ending:
    message = "the task did not return in time"
    if lease.has_all_stacks:
        message += "\n\nIts process did not answer. These stacks may belong to other jobs in it."
    if lease.stack:
        message += f"\n\nTraceback (most recent call last):\n{lease.stack[-3000:]}"
    return _failed(lease, "TimedOut", message, f"TimedOut: {message}")


def interrupted(lease: Lease) -> Ending:
    """Return the ending of a job whose handler was stopped before its timeout.

    The job goes back to its queue. But if it may run only once, it fails, because it has started.
    """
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
