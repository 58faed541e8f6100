"""Lets a test check its jobs against Kelpie's real rules, without starting a worker.

Within `with Jobs(app)`, the app sends its calls to a test server (server.py) instead of its usual
nodes. The jobs wait there until the test calls `drain`, which runs them in the test's own process
(drain.py), where the test's mocks apply.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar

from .._app import App
from .._errors import KelpieError
from .._outbox import Outbox
from . import loop
from .drain import Drain, recorded
from .node import TestNode
from .recorded import RecordedJob
from .relay import Call, Query, Relay
from .server import Server, empty_server

if TYPE_CHECKING:
    from .django import Database

T = TypeVar("T")


def _has_django() -> bool:
    registry = sys.modules.get("django.apps")
    return bool(registry and registry.apps.ready)


def project_app() -> App:
    if _has_django():
        from . import django

        if app := django.project_app():
            return app
    raise KelpieError(
        "name the App of the tests: define the fixture kelpie_app, or pass it to Jobs. With Django,"
        ' set it up first and add "kelpie.django" to INSTALLED_APPS'
    )


class Jobs:
    """Connects an App to an empty, real Kelpie server for one test. `drain` runs its jobs.

    Example::

        with Jobs(app) as jobs:
            welcome.enqueue("ada@example.com")
            assert [job.state for job in jobs.drain()] == ["completed"]

    The default app is `kelpie.django.app`. With pytest, the fixture `kelpie_jobs` provides such an
    object. The server is the program `kelpie`, which the extra `kelpie-jobs[server]` installs.
    """

    def __init__(self, app: App | None = None) -> None:
        self._app = project_app() if app is None else app
        if not isinstance(self._app, App):
            raise TypeError(f"app: must be a kelpie.App, not {type(app).__name__}")
        self._relays: list[Relay] = []
        self._entered: TestNode | None = None
        self._is_draining = False
        self._database: Database | None = None
        if _has_django():
            from . import django

            self._database = django.Database()

    def __enter__(self) -> Jobs:
        if self._database and asyncio._get_running_loop():
            raise KelpieError("an async test with Django needs async with Jobs()")
        app = self._app
        with contextlib.ExitStack() as stack:
            server = stack.enter_context(empty_server())
            if self._database:
                stack.enter_context(self._database.watch())
            stack.callback(self._leave, server, app._client, app._backend)
            app._client = app._backend = self._entered = TestNode(server.api)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *error: object) -> None:
        self._stack.close()

    async def __aenter__(self) -> Jobs:
        await self._in_thread(self.__enter__)
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._in_thread(self.__exit__)

    def _leave(self, server: Server, client: Any, backend: Any) -> None:
        self._app._client, self._app._backend = client, backend
        node, self._entered = self._node, None
        with contextlib.closing(node.transport):
            if server.users == 1 and server.is_running():
                # waits until the flows are at rest, or a flow could start a step in the next test
                node.open_jobs()
                server.clear()

    @property
    def _node(self) -> TestNode:
        if not self._entered:
            raise KelpieError("use Jobs in a with block")
        return self._entered

    def watch_outbox(self, outbox: Outbox, query: Query) -> None:
        """Turn the rows of this outbox table into jobs, at each `pending` and `drain`.

        `query(sql)` must execute a statement on the test's database connection, and return the rows
        of a SELECT. `connection.execute` of sqlite3 or psycopg works, and so does an async
        function. The outbox of `kelpie.django` is watched without this call.
        """
        self._relays.append(Relay(outbox, query))

    def pending(self) -> list[RecordedJob]:
        """Return the waiting and delayed jobs, the oldest first, without running them.

        Rows of a watched outbox are turned into jobs first.
        """
        return self._run(self._pending)

    async def apending(self) -> list[RecordedJob]:
        """Like `pending`, for asyncio."""
        return await self._pending(loop.call_here)

    def drain(self, *, raise_errors: bool = True, limit: int = 10_000) -> list[RecordedJob]:
        """Run the pending jobs, outbox rows and whole flows in this thread. Return the jobs that
        ran.

        Delays are skipped, and retries follow at once. But a job that a task snoozes or enqueues
        with a delay waits for the next `drain`.

        Args:
            raise_errors: At the end, raise the error of the first job that has failed for good.
            limit: Raise KelpieError after this many attempts, so that an endless chain of jobs
                ends.
        """
        with self._app._hooks.lifespan():
            return self._run(lambda call: self._drain(call, call, raise_errors, limit))

    async def adrain(self, *, raise_errors: bool = True, limit: int = 10_000) -> list[RecordedJob]:
        """Like `drain`, on the running event loop. `def` tasks run in a thread."""
        with self._app._hooks.lifespan():
            return await self._drain(self._in_thread, loop.call_here, raise_errors, limit)

    def _run(self, work: Callable[[Call], Coroutine[Any, Any, T]]) -> T:
        if asyncio._get_running_loop():
            raise KelpieError("an event loop runs here: use adrain or apending")
        run = loop.run
        if self._database:
            from .django import run
        result: T = run(work)
        return result

    async def _in_thread(self, fn: Callable[[], Any]) -> Any:
        if not self._database:
            return await asyncio.to_thread(fn)
        from .django import call

        return await call(fn)

    async def _flush(self, call: Call) -> None:
        if self._database and (relay := await self._in_thread(self._database.commit)):
            await relay.flush(self._node, self._in_thread)
        for relay in self._relays:
            await relay.flush(self._node, call)

    async def _pending(self, call: Call) -> list[RecordedJob]:
        await self._flush(call)
        jobs = sorted(self._node.open_jobs(), key=lambda job: job["enqueued_at"])
        return [recorded(self._node.read(job["queue"], job["id"])) for job in jobs]

    async def _drain(
        self, call_handler: Call, call_query: Call, raise_errors: bool, limit: int
    ) -> list[RecordedJob]:
        if self._is_draining:
            raise KelpieError("a drain runs already")
        drain = Drain(self._app, self._node, functools.partial(self._flush, call_query))
        self._is_draining = True
        try:
            async with self._app._hooks.async_lifespan():
                await drain.run(call_handler, limit)
        finally:
            self._is_draining = False
        if raise_errors and (dead := [job for job in drain.ran if job.state == "dead"]):
            raise dead[0].errors[-1]
        return drain.ran
