"""Runs a coroutine in this thread, and lets it call blocking code while its loop stands still."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Callable, Coroutine
from typing import Any

from .relay import Call


def run(work: Callable[[Call], Coroutine[Any, Any, Any]]) -> Any:
    """A plain handler then sees no running loop, as in a worker, and may start one."""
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
                task.exception()  # or asyncio would log a KeyboardInterrupt that has passed here
        return task.result()


def _cancel_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Handlers may have left some."""
    for task in asyncio.all_tasks(loop):
        task.cancel()
    while asyncio.all_tasks(loop):
        next(iter(asyncio.all_tasks(loop))).add_done_callback(lambda _: loop.stop())
        loop.run_forever()


async def call_here(fn: Callable[[], Any]) -> Any:
    return fn()
