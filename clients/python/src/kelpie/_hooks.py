"""Stores the functions that a user registers on an App to run around or beside its jobs.

Middleware wraps each attempt, and a lifespan wraps the whole life of a worker's process. Error
hooks are called after a failed attempt, and enqueue hooks before a job is sent. Users write
middleware and lifespans as generators or as context managers, with or without `async`. This module
brings them into one form, and notes whether jobs need an event loop for them.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, NamedTuple, TypeAlias

from ._job import Job
from ._request import EnqueueHook

Around: TypeAlias = (
    Iterator[Any]
    | AsyncIterator[Any]
    | AbstractContextManager[Any]
    | AbstractAsyncContextManager[Any]
)
Middleware: TypeAlias = Callable[[Job], Around]
Lifespan: TypeAlias = Callable[[], Around]
ErrorHook: TypeAlias = Callable[[Job, BaseException], object]


class Manager(NamedTuple):
    """A middleware or a lifespan, as a function that returns a context manager."""

    make: Callable[..., Any]
    is_async: bool


def _manager(fn: Callable[..., Any]) -> Manager:
    if inspect.iscoroutinefunction(fn):
        raise TypeError(f"{fn.__name__} must have a yield, at which the work runs")
    if inspect.isgeneratorfunction(fn):
        return Manager(contextlib.contextmanager(fn), False)
    if inspect.isasyncgenfunction(fn):
        return Manager(contextlib.asynccontextmanager(fn), True)
    return Manager(fn, inspect.isasyncgenfunction(inspect.unwrap(fn)) or hasattr(fn, "__aenter__"))


class Hooks:
    def __init__(self) -> None:
        self.middleware: list[Manager] = []
        self.on_error: list[ErrorHook] = []
        self.on_enqueue: list[EnqueueHook] = []
        self.need_loop = False  # an async hook exists, so even `def` handlers need the event loop
        # A worker enters these two around everything that a job runs in a thread or on the event
        # loop, including its error hooks. kelpie.django sets them to manage its database
        # connections. They must not raise.
        self.in_thread: Callable[[], AbstractContextManager[None]] = contextlib.nullcontext
        self.on_loop: Callable[[], AbstractContextManager[None]] = contextlib.nullcontext
        self._lifespans: list[Manager] = []

    def add_middleware(self, fn: Middleware) -> None:
        self.middleware.append(_manager(fn))
        self.need_loop |= self.middleware[-1].is_async

    def add_error_hook(self, fn: ErrorHook) -> None:
        self.on_error.append(fn)
        self.need_loop |= inspect.iscoroutinefunction(fn)

    def add_enqueue_hook(self, fn: EnqueueHook) -> None:
        kinds = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(is_kind(fn) for is_kind in kinds):
            raise TypeError("on_enqueue needs a plain def without a yield, also for async calls")
        self.on_enqueue.append(fn)

    def add_lifespan(self, fn: Lifespan) -> None:
        self._lifespans.append(_manager(fn))

    @contextlib.contextmanager
    def lifespan(self) -> Iterator[None]:
        """Enter the `def` lifespans. They come first, as their code may refuse a running loop."""
        with contextlib.ExitStack() as stack:
            for make, is_async in self._lifespans:
                if not is_async:
                    stack.enter_context(make())
            yield

    @contextlib.asynccontextmanager
    async def async_lifespan(self) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            for make, is_async in self._lifespans:
                if is_async:
                    await stack.enter_async_context(make())
            yield
