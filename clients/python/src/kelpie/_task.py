"""The objects that `@app.task` makes of a function, so that its calls can be enqueued as jobs.

The user gets a Task or an AsyncTask, whose `enqueue` has the same parameters as the function. The
worker uses the Handler behind it, which keeps the function with its kind and its default options.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeAlias, TypeVar, overload

from ._check import CheckedPayload
from ._codec import as_json
from ._errors import OutcomeUnknown, Unavailable, members_of
from ._handle import JobHandle
from ._request import (
    JobOptions,
    Request,
    check_name,
    combined,
    job_fields,
    keeps_result,
    new_request,
)
from ._signature import Signature
from ._trace import current_traceparent

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._app import App

P = ParamSpec("P")
R = TypeVar("R")

_MAX_MODULE = 50  # characters, so that the mark of a task fits into a value of metadata

RetryOn: TypeAlias = type[BaseException] | tuple[type[BaseException], ...]


def kind_of(fn: Callable[..., Any], is_qualified: bool) -> str:
    """Return the default kind of a function."""
    if not is_qualified:
        return fn.__name__
    if fn.__module__ in ("__main__", "__mp_main__"):  # each process has another name for it
        raise ValueError(f"task {fn.__name__}: give it a kind, or move it out of the main module")
    return f"{fn.__module__}.{fn.__name__}"


def module_of(fn: Callable[..., Any]) -> str:
    """Return the last part of a function's module name, or "" if that name is of no use."""
    name = fn.__module__.rpartition(".")[2]
    is_main = name in ("__main__", "__mp_main__")  # each process has another name for it
    return name if name.isidentifier() and len(name) <= _MAX_MODULE and not is_main else ""


class Handler(Signature):
    """The function of a kind, with its options."""

    many = 0  # the most jobs in one call, if the function takes a list
    module = (
        ""  # set if the kind is only the name of the function, which another module may have too
    )

    def __init__(
        self,
        fn: Callable[..., Any],
        kind: str,
        options: JobOptions,
        retry_on: RetryOn | None = None,
    ) -> None:
        fields = job_fields(options)
        self.fn = fn
        self.fields = fields
        self.runs_once = fields.get("max_attempts") == 1
        self.kind = check_name("kind", kind)
        self.queue: str = fields["queue"]
        self.keeps_result = keeps_result(fields)
        self.is_async = inspect.iscoroutinefunction(fn)
        if inspect.isgeneratorfunction(fn) or inspect.isasyncgenfunction(fn):
            raise TypeError(f"task {kind}: must not be a generator")
        self._retry_on = _error_classes(kind, BaseException if retry_on is None else retry_on)
        super().__init__(fn, kind)

    def retries(self, error: BaseException) -> bool:
        """Whether `retry_on` allows a retry. An outage of the nodes is not the job's fault."""
        if isinstance(error, (*self._retry_on, Unavailable, OutcomeUnknown)):
            return True
        members = members_of(error)
        return bool(members) and all(map(self.retries, members))

    @property
    def mark(self) -> str:
        """The name by which a job finds this function, such as "sms.send", or "" for any module."""
        return self.module and f"{self.module}.{self.kind}"


def _error_classes(kind: str, given: RetryOn) -> tuple[type[BaseException], ...]:
    classes = given if isinstance(given, tuple) else (given,)
    if not all(isinstance(cls, type) and issubclass(cls, BaseException) for cls in classes):
        rule = "must be a class of exceptions, or a tuple of them"
        raise TypeError(f"task {kind}: retry_on={given!r}: {rule}")
    return classes


class Enqueuer(Generic[P, R]):
    """A task together with the options for its jobs. It enqueues jobs of that task.

    Every task is an Enqueuer, and `task.options(...)` returns another Enqueuer.
    """

    def __init__(self, app: App, handler: Handler, options: JobOptions) -> None:
        self.kind = handler.kind
        """The job type, by which workers find the task."""
        self._app = app
        self._handler = handler
        self._options = options
        self._fields = job_fields(options)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.kind}>"

    def options(self, **options: Unpack[JobOptions]) -> Enqueuer[P, R]:
        """Return an Enqueuer of this task with other options. The task itself is unchanged.

        Example::

            welcome.options(delay=60, priority=9).enqueue("ada@example.com")

        `JobOptions` lists the options. They override the options in `@app.task`, except that `meta`
        is merged.
        """
        return Enqueuer(self._app, self._handler, combined(self._options, options))

    def payload(self, /, *args: P.args, **kwargs: P.kwargs) -> dict[str, Any]:
        """Return only the JSON payload for these arguments, without any options.

        `Step.batch`, `Job.add` and `JobHandle.edit` take such a payload.
        """
        payload = self._handler.payload(args, kwargs)
        return as_json(payload) if self._handler.many else CheckedPayload(payload)

    def request(self, /, *args: P.args, **kwargs: P.kwargs) -> Request[R]:
        """Build a job with these arguments, without sending it.

        Pass the request to `App.enqueue_many`, `Step.job`, `App.schedule` or `Outbox.insert`.
        """
        handler = self._handler
        return new_request(
            self.kind,
            handler.payload(args, kwargs),
            self._fields,
            current_traceparent(),
            "await" in self._fields or (handler.keeps_result and keeps_result(self._fields)),
            handler.decode_result,
            self._app._hooks.on_enqueue,
            handler.mark,
        )

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> JobHandle[R]:
        """Enqueue a job that calls the task with these arguments, and return the job's handle.

        The call returns when the job is stored, and a worker runs the job later. All arguments go
        to the task, so set options with `options`.

        Example::

            handle = welcome.enqueue("ada@example.com")
            welcome.options(delay=60).enqueue("bob@example.com")

        Raises:
            TypeError: An argument does not fit the task's signature or annotations.
            Unavailable: The job was not stored. Try again later.
            OutcomeUnknown: The job may have been stored. The error tells how to retry safely.
            APIError: Kelpie has rejected the job, for example with JobExists.
        """
        return self._app._enqueue(self.request(*args, **kwargs))

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> JobHandle[R]:
        """Like `enqueue`, for asyncio."""
        return await self._app._aenqueue(self.request(*args, **kwargs))

    def enqueue_on_commit(self, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Enqueue the job only if the current Django transaction commits.

        This needs `@kelpie.django.task`, and returns no handle. Outside of a transaction the job
        does not wait for a commit. With `"outbox": True` in the setting KELPIE, the job is written
        to a table in the same transaction. Without that, a crash or an outage right after the
        commit loses the job.
        """
        self._app._enqueue_on_commit(self.request(*args, **kwargs))


class Task(Enqueuer[P, R]):
    """What `@app.task` makes of a `def`. Use `enqueue` to run it on a worker.

    Calling the task directly runs the function in this process, without a job.
    """

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        fn: Callable[P, R] = self._handler.fn
        return fn(*args, **kwargs)


class AsyncTask(Enqueuer[P, R]):
    """What `@app.task` makes of an `async def`. Use `enqueue` or `aenqueue` to run it on a worker.

    Calling the task directly returns the function's coroutine, without a job.
    """

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]:
        fn: Callable[P, Coroutine[Any, Any, R]] = self._handler.fn
        return fn(*args, **kwargs)


class TaskDecorator(Protocol):
    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, fn: Callable[P, Coroutine[Any, Any, R]], /
    ) -> AsyncTask[P, R]: ...
    @overload
    def __call__(self, fn: Callable[P, R], /) -> Task[P, R]: ...
