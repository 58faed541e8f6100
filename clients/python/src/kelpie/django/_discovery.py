"""Imports the module tasks.py of each installed Django app when Django starts.

So users need not list their task modules anywhere. A web server imports them too, and not only a
worker, because they may register hooks that run at each enqueue.

An app may have a tasks.py for another task queue, such as Celery, that this project has not
installed. That module is skipped with a warning, so that it does not keep Django from starting.
"""

from __future__ import annotations

import importlib
import importlib.util
import re
from pathlib import Path
from typing import Any

from django.apps import apps
from django.core import checks
from django.utils.module_loading import module_has_submodule

_OTHER_QUEUES = ("celery", "django_q", "django_rq", "dramatiq", "huey", "kombu", "rq")
_skipped: dict[str, str] = {}  # for each skipped module, the package that it lacks


def import_tasks() -> None:
    """Import all task modules, except those that only fail for lack of another task queue.

    Any other error is raised. Otherwise a worker would lack tasks, and a sync would remove their
    schedules.
    """
    for app in apps.get_app_configs():
        if not module_has_submodule(app.module, "tasks"):
            continue
        module = f"{app.name}.tasks"
        try:
            importlib.import_module(module)
        except ModuleNotFoundError as error:
            if error.name not in _OTHER_QUEUES or _may_have_our_tasks(module):
                raise
            _skipped[module] = error.name


def _may_have_our_tasks(module: str) -> bool:
    """Return whether the source of a module that cannot be imported may declare Kelpie tasks."""
    spec = importlib.util.find_spec(module)
    if not spec or not spec.origin or not (file := Path(spec.origin)).is_file():
        return True
    files = file.parent.rglob("*.py") if spec.submodule_search_locations else [file]
    return any(re.search(rb"kelpie|django\.tasks", one.read_bytes()) for one in files)


def check_skipped(**_: Any) -> list[checks.CheckMessage]:
    return [
        checks.Warning(f"Kelpie skips {module}, since {package} is missing.", id="kelpie.W002")
        for module, package in _skipped.items()
    ]
