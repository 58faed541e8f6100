"""Creates `kelpie.django.app`, the one App that a Django project uses for all its tasks.

It is configured by the setting KELPIE, and differs from a plain App where Django needs that.
`enqueue_on_commit` waits for Django's transaction, or writes an outbox row inside it. Error hooks
may use the ORM. And in a worker, each job gets clean database connections (_connections.py).
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
from typing import Any, NoReturn, cast

from asgiref.sync import sync_to_async
from django.conf import settings as django_settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.utils.functional import Promise
from django.utils.safestring import SafeString

from .._app import App, E
from .._client import Backend
from .._codec import text_checks
from .._job import Job
from .._request import Request, tagged
from . import _connections, _outbox
from ._settings import config

log = logging.getLogger("kelpie")


class DjangoApp(App):
    def on_error(self, fn: E) -> E:
        super().on_error(fn if inspect.iscoroutinefunction(fn) else _off_the_loop(fn))
        return fn

    def _enqueue_on_commit(self, job: Request[Any]) -> None:
        settings = config()
        in_transaction = _is_in_transaction(settings.database)
        if settings.outbox:
            _outbox.insert(settings, job)
        elif in_transaction:
            job = tagged(job, self._hooks.on_enqueue)  # now, in the context of the caller
            transaction.on_commit(lambda: self._enqueue_or_log(job), settings.database)
        else:
            self._enqueue(job)

    def _enqueue_or_log(self, job: Request[Any]) -> None:
        """Enqueue after a commit. Only log an error, or Django would skip the later callbacks."""
        try:
            self._backend.enqueue(job)
        except Exception:
            log.exception("cannot enqueue a job of kind %s after its commit", job.kind)


def _is_in_transaction(database: str) -> bool:
    """Return whether a transaction is open in the database.

    Raise if only another database has one, because the job would not wait for that commit.
    """
    busy = [c.alias for c in connections.all(initialized_only=True) if c.in_atomic_block]
    if busy and database not in busy:
        raise transaction.TransactionManagementError(
            f"enqueue_on_commit: the transaction is in database {busy[0]!r},"
            f' but KELPIE["database"] is {database!r}'
        )
    return bool(busy)


def _off_the_loop(hook: Any) -> Any:
    """Wrap a `def` error hook so that it never runs on the event loop, where the ORM refuses.

    Without the wrapper it would run there after each failure of an async task.
    """

    async def in_thread(job: Job, error: BaseException) -> None:
        if inspect.isawaitable(pending := await sync_to_async(call_plain)(job, error)):
            await pending

    def call_plain(job: Job, error: BaseException) -> object:
        return hook(job, error)

    @functools.wraps(hook)
    def call(job: Job, error: BaseException) -> object:
        return in_thread(job, error) if _has_loop() else hook(job, error)

    return call


def _has_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


class _Misconfigured:
    """The backend if the settings are wrong. Each call raises, instead of using a default node."""

    def __init__(self, error: str) -> None:
        self._error = error

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):
            raise AttributeError(name)
        raise ImproperlyConfigured(self._error)


def _new_app() -> App:
    """Create the app. Wrong settings raise only at its first call, so Django can report them."""
    try:
        app = DjangoApp(**config().app, qualified_names=True)
        app._schedules.zone = django_settings.TIME_ZONE
    except (ImproperlyConfigured, ValueError) as error:
        app = DjangoApp(qualified_names=True)
        cause = f"KELPIE: {error}" if isinstance(error, ValueError) else str(error)
        app._backend = cast(Backend, _Misconfigured(cause))
    app._hooks.in_thread, app._hooks.on_loop = _connections.in_thread, _connections.on_loop
    return app


def _is_text(value: Any) -> bool:
    """Return whether a value is a SafeString or a lazy string, such as a translation.

    A lazy object need not stand for a string. If it does, it has a string's method `encode`.
    """
    return isinstance(value, SafeString | Promise) and hasattr(value, "encode")


text_checks.append(_is_text)
app: App = _new_app()
"""The project's `kelpie.App`, configured by the Django setting KELPIE."""
