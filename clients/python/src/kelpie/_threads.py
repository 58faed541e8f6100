"""Thread pools that let asyncio code use the blocking HTTP client.

The package has only one HTTP client, and it blocks. So async calls such as `aenqueue` run it in a
thread. They do not use asyncio's default pool, which the application may have filled with its own
work. Short calls, shared enqueues and long waits each have their own pool, so that a thousand waits
for results never hold up an enqueue.
"""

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
    """Return a pool. `pid` is part of the cache key, because a fork does not copy threads."""
    return ThreadPoolExecutor(size, f"kelpie-{name}")


async def in_thread(call: Callable[[], T]) -> T:
    return await asyncio.wrap_future(_pool("call", 32, os.getpid()).submit(call))


def start_sender(send: Callable[..., None], *arguments: object) -> bool:
    """Start a sender for _sharing.py. Return False if no thread can start, as during exit."""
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
    """Start a call that may block for a long time."""
    return _pool("wait", 1000, os.getpid()).submit(call)


async def in_wait_thread(call: Callable[[], T]) -> T:
    return await asyncio.wrap_future(start_in_wait_thread(call))
