"""Lets a test run both async and `def` handlers in its own thread.

A drain is a coroutine, because some handlers are async. But in a worker, a `def` handler sees no
running event loop, and may call `asyncio.run`. To give it the same conditions in a test, `run`
stops the loop, calls the handler, and then lets the loop go on.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Callable, Coroutine
from typing import Any

from .relay import Call


def run(work: Callable[[Call], Coroutine[Any, Any, Any]]) -> Any:
    """Run `work` on a new loop. It gets a function that calls blocking code outside the loop."""
    calls: list[tuple[Callable[[], Any], contextvars.Context, asyncio.Future[Any]]] = []

    async def call(fn: Callable[[], Any]) -> Any:
        calls.append((fn, contextvars.copy_context(), future := loop.create_future()))
        loop.stop()
        return await future

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        task = loop.create_task(work(call))
        task.add_done_callback(lambda _: loop.stop())
        try:
            while not task.done():
                loop.run_forever()
                while calls:
                    fn, context, future = calls.pop()
                    try:
                        future.set_result(context.run(fn))
                    except BaseException as error:
                        future.set_exception(error)
        finally:
            _cancel_tasks(loop)
            if not task.cancelled():
                task.exception()  # otherwise asyncio logs a KeyboardInterrupt as never retrieved
        return task.result()


def _cancel_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Cancel the asyncio tasks that handlers have left behind, and wait for their end."""
    for task in asyncio.all_tasks(loop):
        task.cancel()
    while asyncio.all_tasks(loop):
        next(iter(asyncio.all_tasks(loop))).add_done_callback(lambda _: loop.stop())
        loop.run_forever()


async def call_here(fn: Callable[[], Any]) -> Any:
    return fn()
