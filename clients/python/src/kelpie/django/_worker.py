"""Sets up Django in each process of `manage.py kelpie_worker`, and provides the app.

A worker's child processes start as fresh interpreters, and only import the module that names the
app. For a Django project, that is this module. Importing it runs `django.setup()`, loads all tasks,
and prepares the database connections.
"""

import importlib

import django
from django.apps import apps
from django.conf import settings

from . import app
from ._connections import prepare_process

__all__ = ["app", "more_queues"]

if not apps.ready:
    django.setup()
# In the parent, Django's system checks import the views, which may declare tasks. Import them here
# too, so that all processes know the same tasks.
if isinstance(urls := getattr(settings, "ROOT_URLCONF", None), str):
    importlib.import_module(urls)
more_queues: set[str] = set()
if django.VERSION >= (6,):
    from . import _backend

    _backend.declare_tasks()
    more_queues = _backend.queues()
prepare_process()
