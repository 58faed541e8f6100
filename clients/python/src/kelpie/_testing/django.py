"""Makes `kelpie.testing.Jobs` work inside a Django test. Import it only if Django is set up.

Django wraps a test in a transaction that is never committed. So `on_commit` callbacks would never
run, no relay would see the rows of the outbox table, and `enqueue_on_commit` would make no job.
`Database` pretends that the commit has happened: it runs those callbacks, and reads the rows
through the test's own connection. `run` lets tasks use that connection too, so that they see the
test's data.
"""

from __future__ import annotations

import functools
import inspect
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from asgiref.sync import async_to_sync, sync_to_async
from django.apps import apps
from django.db import connections

from .._app import App
from .relay import Call, Relay

log = logging.getLogger("kelpie")


def project_app() -> App | None:
    if not apps.is_installed("kelpie.django"):
        return None
    from ..django import app

    return app


def run(work: Callable[[Call], Coroutine[Any, Any, Any]]) -> Any:
    """Run a coroutine so that even the queries of async tasks use this thread's connection."""

    async def main() -> Any:
        return await work(call)

    return async_to_sync(main)()


async def call(fn: Callable[[], Any]) -> Any:
    return await sync_to_async(fn)()


def _relay(ignored: set[str]) -> Relay | None:
    """Return the relay of the project's outbox, if the test may read it now."""
    if not project_app():
        return None
    from ..django._outbox import outbox_of
    from ..django._settings import config

    settings = config()
    if not settings.outbox:
        return None
    connection = connections[settings.database]
    if _is_in_own_transaction(connection) or not _is_allowed(connection):
        return None

    def query(sql: str) -> Any:
        with connections[settings.database].cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchall() if cursor.description else None

    return Relay(outbox_of(settings), query, ignored)


def _is_in_own_transaction(connection: Any) -> bool:
    """Return whether the code under test has a transaction open, which may still roll back.

    The transaction that Django opens around the test does not count.
    """
    return not all(block._from_testcase for block in connection.atomic_blocks)


def _is_allowed(connection: Any) -> bool:
    """Return whether the test may query. pytest-django and SimpleTestCase can forbid that."""
    try:
        connection.cursor().close()
    except (RuntimeError, AssertionError) as error:
        if "not allowed" not in str(error):
            raise
        return False
    return True


class Database:
    """Finds the work that the transaction around a test holds back."""

    def __init__(self) -> None:
        self._due: set[Callable[[], object]] = set()  # callbacks of on_commit
        self._old_rows: set[str] = set()

    @contextmanager
    def watch(self) -> Iterator[None]:
        """Note the callbacks of `on_commit` within the block, and ignore older outbox rows."""
        if relay := _relay(set()):  # Django empties only the tables of models after a test
            rows = relay.query(f"SELECT uuid FROM {relay.outbox._table}")
            self._old_rows = {str(row[0]) for row in rows}
        watched = [one for one in connections.all() if "on_commit" not in vars(one)]
        for connection in watched:
            connection.on_commit = functools.partial(self._add, connection.on_commit)
        try:
            yield
        finally:
            for connection in watched:
                del connection.on_commit

    def _add(self, on_commit: Callable[..., None], func: Any, robust: bool = False) -> None:
        """Register a callback so that it runs only once, even with captureOnCommitCallbacks."""

        @functools.wraps(func)
        def once() -> None:
            if once in self._due:
                self._due.remove(once)
                func()

        self._due.add(once)
        on_commit(once if callable(func) else func, robust)

    def commit(self) -> Relay | None:
        """Run the callbacks of `on_commit`, and return the relay for the rows of the outbox."""
        for connection in connections.all(initialized_only=True):
            while not _is_in_own_transaction(connection) and (due := self._next(connection)):
                _, callback, robust = due
                try:
                    callback()
                except Exception:
                    if not robust:
                        raise
                    log.exception("a robust callback of on_commit has failed")
        return _relay(self._old_rows)

    def _next(self, connection: Any) -> Any:
        """Return the next due callback from Django's list, which omits rolled-back callbacks."""
        ours = (one for one in connection.run_on_commit if inspect.isfunction(one[1]))
        return next((one for one in ours if one[1] in self._due), None)
