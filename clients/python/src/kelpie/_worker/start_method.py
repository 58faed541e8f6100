"""Lets tasks use multiprocessing, although the worker itself uses it to start its children.

In a process that multiprocessing has started, the start method is already set, so an app's call of
`set_start_method` would fail. Also, a process that a task starts must import the app's modules,
which in a Django project works only after `django.setup()`. This module solves both problems. It
uses private attributes, because multiprocessing has no public way to change its default method, or
to prepare each new process.
"""

from __future__ import annotations

import importlib
import logging
import multiprocessing
import os
import sys
from typing import Any

log = logging.getLogger("kelpie")

_preloaded_choice: str | None = None


def reset() -> None:
    """Let the app choose a start method. The default is spawn, as fork is unsafe with threads."""
    context: Any = multiprocessing.context
    context._default_context._default_context = multiprocessing.get_context("spawn")
    multiprocessing.set_start_method(_preloaded_choice, force=True)


def remember() -> None:
    """Note the method that the app has chosen in the fork server, so that `reset` restores it.

    The start of each child overwrites that choice.
    """
    global _preloaded_choice
    _preloaded_choice = multiprocessing.get_start_method(allow_none=True)


def prepare_descendants() -> None:
    """Make the processes that tasks start able to import the app. Otherwise a Pool hangs."""
    process: Any = multiprocessing.current_process()
    process._config["kelpie"] = _Preparation()


class _Preparation:
    """Runs `_prepare` in each new process, which unpickles this object before its target."""

    def __reduce__(self) -> tuple[Any, ...]:
        registry = sys.modules.get("django.apps")
        has_django = bool(registry and registry.apps.ready)
        return _prepare, (has_django and "DJANGO_SETTINGS_MODULE" in os.environ,)


def _prepare(has_django: bool) -> _Preparation:
    set_method = multiprocessing.set_start_method

    def set_again(method: str | None, force: bool = False) -> None:
        """Allow a second call, because the module that chose the method is imported here too."""
        set_method(method, force=True)

    multiprocessing.set_start_method = set_again
    if has_django:
        try:
            importlib.import_module("django").setup()
        except Exception:  # its target may not need Django
            log.exception("cannot set up Django in a process that a task has started")
    return _Preparation()
