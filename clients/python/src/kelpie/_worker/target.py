"""Imports the user's App from a name such as "shop.jobs:app".

An App cannot be passed to another process, so the worker's parent and each of its children load it
themselves from the same Target. Loading also sets up logging to stderr, unless the app has
configured logging. A wrong name raises TargetError, which the commands print without a traceback.
"""

from __future__ import annotations

import importlib
import logging
import sys
from dataclasses import dataclass
from types import ModuleType

from .._app import App
from .log_queue import LAYOUT, QueuedHandler


class TargetError(ValueError):
    """The app cannot be found, or cannot be run with its settings."""


@dataclass(frozen=True)
class Target:
    app: str
    modules: tuple[str, ...]
    log_level: str | None

    def load(self) -> App:
        name, _, attribute = self.app.partition(":")
        app = getattr(_import(name), attribute or "app", None)
        if not isinstance(app, App):
            raise TargetError(f"module {name} has no kelpie.App named {attribute or 'app'}")
        for module in self.modules:
            _import(module)
        _refuse_green_threads()
        if self.log_level:
            logger = logging.getLogger("kelpie")
            logger.setLevel(self.log_level.upper())
            logger.disabled = False  # dictConfig disables the loggers that it does not name
            if not logger.hasHandlers():
                level = self.log_level.upper()
                logging.basicConfig(level=level, format=LAYOUT, handlers=[QueuedHandler()])
                for handler in logging.root.handlers:
                    handler.addFilter(_has_no_other_handler)
        return app


def _has_no_other_handler(record: logging.LogRecord) -> bool:
    """Return False if one of the app's log handlers has written the line, to avoid a double."""
    logger: logging.Logger | None = logging.getLogger(record.name)
    while logger and logger is not logging.root:
        if any(_writes(handler, record) for handler in logger.handlers):
            return False
        logger = logger.parent
    return True


def _writes(handler: logging.Handler, record: logging.LogRecord) -> bool:
    """Return whether a log handler writes the record to a log.

    The NullHandler of a library does not, and neither does Django's handler that sends mails.
    """
    if isinstance(handler, logging.NullHandler) or type(handler).__name__ == "AdminEmailHandler":
        return False
    return record.levelno >= handler.level and bool(handler.filter(record))


def _refuse_green_threads() -> None:
    """Raise if gevent or eventlet has patched Python, since the worker would hang or crash."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    for name, is_patched in (
        ("gevent", gevent and any(map(gevent.is_module_patched, ["threading", "socket"]))),
        ("eventlet", eventlet and any(map(eventlet.is_monkey_patched, ["thread", "socket"]))),
    ):
        if is_patched:
            raise TargetError(
                f"{name} has replaced the threads or sockets of Python, which a worker needs: patch"
                " in the start-up code of your web server, not in a module that the worker imports"
            )


def _import(name: str) -> ModuleType:
    hint = "write it as for import, such as shop.jobs:app"
    if not all(name.split(".")):
        raise TargetError(f"{name!r} is no module: {hint}")
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise  # the module exists, and one of its imports fails
        raise TargetError(f"there is no module {name}: {hint}") from None
