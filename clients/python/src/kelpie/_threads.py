"""Runs blocking calls for asyncio, in threads that the application does not share."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import TypeVar

T = TypeVar("T")


@cache
def _pool(name: str, size: int, pid: int) -> ThreadPoolExecutor:
    """A pool starts its threads on demand. A forked process has none of them, and gets its own."""
    return ThreadPoolExecutor(size, f"kelpie-{name}")


async def in_thread(call: Callable[[], T]) -> T:
    return await asyncio.wrap_future(_pool("call", 32, os.getpid()).submit(call))


def start_sender(send: Callable[..., None], *arguments: object) -> bool:
    """Return False if no thread can start, as during the exit of the interpreter."""
    try:
        _pool("send", 32, os.getpid()).submit(send, *arguments)
    except RuntimeError:
        return False
    return True


async def each_in_thread(pages: Iterator[list[T]]) -> AsyncIterator[T]:
    """Yield the items of pages that are read by blocking calls."""
    while (page := await in_thread(lambda: next(pages, None))) is not None:
        for item in page:
            yield item


def start_in_wait_thread(call: Callable[[], T]) -> Future[T]:
    """Waits have their own pool, so that they never hold up an enqueue."""
    return _pool("wait", 1000, os.getpid()).submit(call)


async def in_wait_thread(call: Callable[[], T]) -> T:
    return await asyncio.wrap_future(start_in_wait_thread(call))
