"""Kelpie as a Django app. Add "kelpie.django" to INSTALLED_APPS, and declare tasks in tasks.py."""

import django

from ._app import app

__all__ = ["Backend", "app", "task"]

if django.VERSION >= (6,):
    from ._backend import Backend
else:
    __all__.remove("Backend")

task = app.task
"""Declares a task. Its kind is module.name, unless you give one."""
