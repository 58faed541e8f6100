"""Imports the tasks.py of each app. A web server needs them too, since they may add hooks."""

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
_skipped: dict[str, str] = {}  # the package that each module lacks


def import_tasks() -> None:
    """Skip a module that was written for another task queue, if that is not installed.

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
