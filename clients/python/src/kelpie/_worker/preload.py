"""Implements --preload: the app is imported once, and the children share that memory.

The children must be forked from a process that has loaded the app. The parent cannot fork them
itself, because it has threads. So the fork server of multiprocessing does it.

That server can only be told to import a module. It imports this one, whose last lines find the
app's name in an environment variable and load the app. The package kelpie must be fully imported by
then, so no module may import this one at its top.
"""

from __future__ import annotations

import base64
import gc
import multiprocessing
import os
import pickle
from multiprocessing import forkserver, spawn

from . import start_method
from .target import Target

_VARIABLE = "_KELPIE_PRELOAD"


def start_server(target: Target) -> None:
    """Start the fork server, unless it is already running."""
    parent = spawn.get_preparation_data("kelpie")
    del parent["authkey"]
    multiprocessing.set_forkserver_preload([__name__])
    os.environ[_VARIABLE] = base64.b64encode(pickle.dumps((parent, target))).decode()
    try:
        forkserver.ensure_running()
    finally:
        del os.environ[_VARIABLE]


def _load(text: str) -> None:
    parent, target = pickle.loads(base64.b64decode(text))
    spawn.prepare(parent)  # sys.path and the main module
    start_method.reset()
    target.load()
    start_method.remember()
    gc.freeze()  # a garbage collection would write to all objects, and so unshare their pages


if _VARIABLE in os.environ:
    _load(os.environ.pop(_VARIABLE))
