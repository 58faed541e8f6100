"""The errors that calls to Kelpie raise, with a class for each case that a caller may handle.

The main difference is between Unavailable (nothing was changed), OutcomeUnknown (the call may have
taken effect) and APIError (a node has refused the call). Each error can be pickled, so that it can
leave a process pool.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._handle import JobHandle


class KelpieError(Exception):
    """The base class of the errors that calls to Kelpie raise."""


class Unavailable(KelpieError):
    """No node (Kelpie server) accepted the call in time.

    Nothing was changed, so try again later.
    """


class QueueFull(Unavailable):
    """The job was not stored, because its queue has reached its capacity."""


class OutcomeUnknown(KelpieError):
    """The call may or may not have taken effect, for example because the answer was lost.

    To retry an enqueue without storing the job twice, pass this error's `key` as the option
    `idempotency_key`. To retry `start_flow`, pass `key` as `id`.
    """

    def __init__(self, message: str, key: str | None = None) -> None:
        super().__init__(message)
        self.key = key


class APIError(KelpieError):
    """Kelpie has rejected the call. Subclasses stand for the common HTTP statuses.

    Attributes:
        detail: The reason, as text.
        status: The HTTP status, or 0 if there is none.
        problem: The whole JSON body of the answer.
    """

    def __init__(self, detail: str, status: int = 0, problem: dict[str, Any] | None = None) -> None:
        super().__init__(detail)
        self.detail = detail
        self.status = status
        self.problem = problem or {}


class Unauthorized(APIError):
    """HTTP 401: the access token is missing or unknown."""


class Forbidden(APIError):
    """HTTP 403: the access token lacks a role for this call, or access to this queue."""


class NotFound(APIError):
    """HTTP 404: there is no such flow, queue or path, or the node's API is turned off."""


class Conflict(APIError):
    """HTTP 409: the current state does not allow the call, as in an edit of a running job."""


class JobExists(Conflict):
    """HTTP 409: another job in the queue has this id.

    That does not mean that the work is done: the other job may be unfinished, completed or dead.
    """


class FlowExists(Conflict):
    """HTTP 409: another flow has this id."""


class TooLarge(APIError):
    """HTTP 413: the payload or the request is too large."""


class BadInput(APIError):
    """HTTP 422: an option or another field of the request is invalid. `detail` explains why."""


class BatchError(KelpieError):
    """`App.enqueue_many` could not store some or all of its jobs.

    `outcomes` lists a JobHandle or an error for each job, in the order of the requests.
    """

    def __init__(
        self, message: str, outcomes: list[JobHandle[Any] | KelpieError] | None = None
    ) -> None:
        super().__init__(message)
        self.outcomes = outcomes or []


class JobDead(KelpieError):
    """The job that you waited for has failed for good, and is not retried automatically.

    Attributes:
        reason: Kelpie's short name for the cause of the last failure.
        error: The text of the last error. It is empty unless the token has the role `read`.
    """

    def __init__(self, message: str, reason: str = "", error: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        self.error = error


class JobCancelled(KelpieError):
    """The job that you waited for was cancelled, or has expired."""


class JobGone(KelpieError):
    """The job does not exist: it was removed, was not kept after its end, or never existed."""


class ResultNotKept(KelpieError):
    """The job has no result to wait for.

    Usually it lacks `keep_result=True` or a `retention`. Or its task does not keep results by
    default, and has returned a value that is too large or not JSON.
    """


class DecodeError(KelpieError):
    """A payload, a result or a saved value does not fit the type that it should be converted to."""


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
