"""Each process of `manage.py kelpie_worker` imports this module to get the app."""

import importlib

import django
from django.apps import apps
from django.conf import settings

from . import app
from ._connections import prepare_process

__all__ = ["app", "more_queues"]

if not apps.ready:
    django.setup()
# The system checks import the views in the parent, and all processes must know the same tasks.
if isinstance(urls := getattr(settings, "ROOT_URLCONF", None), str):
    importlib.import_module(urls)
more_queues: set[str] = set()
if django.VERSION >= (6,):
    from . import _backend

    _backend.declare_tasks()
    more_queues = _backend.queues()
prepare_process()
