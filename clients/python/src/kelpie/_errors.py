"""The errors that calls raise. Each can be pickled, so it can leave a process pool."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._handle import JobHandle


class KelpieError(Exception):
    """The base of the errors of this package."""


class Unavailable(KelpieError):
    """No node accepted the call in time. Nothing was changed."""


class QueueFull(Unavailable):
    """The queue is at its capacity. The job was not stored."""


class OutcomeUnknown(KelpieError):
    """A node may have applied the call.

    To repeat an enqueue, pass `key` as `idempotency_key`. For `start_flow`, pass it as `id`.
    """

    def __init__(self, message: str, key: str | None = None) -> None:
        super().__init__(message)
        self.key = key


class APIError(KelpieError):
    """A node refused the call. `problem` is its whole answer."""

    def __init__(self, detail: str, status: int = 0, problem: dict[str, Any] | None = None) -> None:
        super().__init__(detail)
        self.detail = detail
        self.status = status
        self.problem = problem or {}


class Unauthorized(APIError):
    """401: the token is missing or unknown."""


class Forbidden(APIError):
    """403: the token lacks a role or a queue."""


class NotFound(APIError):
    """404: there is no such flow or path, or the API is off."""


class Conflict(APIError):
    """409: the call is not possible in this state."""


class JobExists(Conflict):
    """409: another job has this id. That job may be open, completed or dead."""


class FlowExists(Conflict):
    """409: another flow has this id."""


class TooLarge(APIError):
    """413: the payload or the request is too large."""


class BadInput(APIError):
    """422: a field is wrong."""


class BatchError(KelpieError):
    """Some of many jobs failed. `outcomes` has a handle or an error for each job, in order."""

    def __init__(
        self, message: str, outcomes: list[JobHandle[Any] | KelpieError] | None = None
    ) -> None:
        super().__init__(message)
        self.outcomes = outcomes or []


class JobDead(KelpieError):
    """The job has failed for good. `error` is empty unless the token has the role read."""

    def __init__(self, message: str, reason: str = "", error: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        self.error = error


class JobCancelled(KelpieError):
    """The job was cancelled, or has expired."""


class JobGone(KelpieError):
    """The job was removed, is no longer kept, or never existed."""


class ResultNotKept(KelpieError):
    """The job was enqueued without `keep_result` or a retention."""


class DecodeError(KelpieError):
    """A payload or a result does not fit the annotations of its task."""


def full_queue_in(error: BaseException) -> QueueFull | None:
    """Find a QueueFull in an error, its causes, and the members of a group or a batch."""
    found: list[object] = [error]
    seen = set()
    for one in found:  # the list grows
        if isinstance(one, QueueFull):
            return one
        if isinstance(one, BaseException) and id(one) not in seen:
            seen.add(id(one))
            found.append(one.__cause__ if one.__suppress_context__ else one.__context__)
            found += one.outcomes if isinstance(one, BatchError) else members_of(one)
    return None


def members_of(error: BaseException) -> tuple[BaseException, ...]:
    """Return the errors of an exception group. Python 3.10 has that class only as a backport."""
    is_group = any(cls.__name__ == "BaseExceptionGroup" for cls in type(error).__mro__)
    return getattr(error, "exceptions", ()) if is_group else ()


_BY_TYPE = {"/problems/job-exists": JobExists, "/problems/flow-exists": FlowExists}
_BY_STATUS = {
    401: Unauthorized,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
    413: TooLarge,
    422: BadInput,
}


def refusal(status: int, problem: dict[str, Any]) -> APIError:
    """Return the error for an answer of the type application/problem+json."""
    error = _BY_TYPE.get(problem.get("type", "")) or _BY_STATUS.get(status, APIError)
    return error(problem.get("detail", f"status {status}"), status, problem)
