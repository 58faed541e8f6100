"""Keeps the worker and the app from disturbing each other's use of multiprocessing.

multiprocessing has no public way to change its default method, or to prepare each new process.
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
    """Let the app choose a method. The default is spawn, because a child has threads."""
    context: Any = multiprocessing.context
    context._default_context._default_context = multiprocessing.get_context("spawn")
    multiprocessing.set_start_method(_preloaded_choice, force=True)


def remember() -> None:
    """Call it in the fork server. The start of a child overwrites what the app has chosen."""
    global _preloaded_choice
    _preloaded_choice = multiprocessing.get_start_method(allow_none=True)


def prepare_descendants() -> None:
    """Let the processes that tasks start import the app's modules. Otherwise a Pool hangs."""
    process: Any = multiprocessing.current_process()
    process._config["kelpie"] = _Preparation()


class _Preparation:
    """Each new process inherits it, and unpickles it before its target."""

    def __reduce__(self) -> tuple[Any, ...]:
        registry = sys.modules.get("django.apps")
        has_django = bool(registry and registry.apps.ready)
        return _prepare, (has_django and "DJANGO_SETTINGS_MODULE" in os.environ,)


def _prepare(has_django: bool) -> _Preparation:
    set_method = multiprocessing.set_start_method

    def set_again(method: str | None, force: bool = False) -> None:
        """The module that has chosen the method is imported here too."""
        set_method(method, force=True)

    multiprocessing.set_start_method = set_again
    if has_django:
        try:
            importlib.import_module("django").setup()
        except Exception:  # its target may not need Django
            log.exception("cannot set up Django in a process that a task has started")
    return _Preparation()
