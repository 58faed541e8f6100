"""Implements `kelpie_worker --reload`, which restarts the worker when a source file changes.

The process that the user has started becomes the *reloader*. It runs the same command again as a
subprocess, which is the real worker, and compares the files' times twice a second. To stop the
worker, the reloader closes the worker's stdin. That also happens if the reloader is killed, so no
worker is left behind.

Django's own reloader is not used, because it would kill running jobs, and exit at a syntax error.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from django.conf import settings
from django.utils import autoreload

from .._worker.protocol import STOP_SIGNALS
from .._worker.supervisor import Worker

_VARIABLE = "_KELPIE_RELOADER"
_POLL = 0.5


def has_reloader() -> bool:
    """Return whether a reloader has started this process. Only the first call can tell."""
    return os.environ.pop(_VARIABLE, None) is not None


def stop_with_reloader(worker: Worker) -> None:
    """Shut the worker down gracefully when the reloader closes this process's stdin."""
    pipe = os.dup(0)
    with open(os.devnull) as empty:  # a program that a task starts must not wait for the pipe
        os.dup2(empty.fileno(), 0)

    def wait() -> None:
        os.read(pipe, 1)
        worker.stop()

    threading.Thread(target=wait, name="kelpie_reload", daemon=True).start()


def run_with_reloader() -> int:
    """Run one worker after another, and return the exit code of the last worker."""
    signals: list[int] = []
    for number in STOP_SIGNALS:
        signal.signal(number, lambda number, _: signals.append(number))
    while True:
        before = _snapshot()
        worker = subprocess.Popen(
            autoreload.get_child_arguments(),
            stdin=subprocess.PIPE,
            env=os.environ | {_VARIABLE: "1"},
            start_new_session=True,  # Ctrl-C must reach it only once
        )
        if changed := _wait_for_change(before, worker, signals):
            _say(f"{changed} has changed: restarting the worker")
        _stop(worker, signals)
        if signals or not changed:
            return worker.returncode


def _wait_for_change(
    before: set[tuple[Path, int]], worker: subprocess.Popen[bytes], signals: list[int]
) -> Path | None:
    """Return the first changed file. Return None if the reloader should exit instead."""
    has_failed = False
    while not signals and worker.poll() not in (0, 2):  # 2 means a wrong flag, which no edit fixes
        if changes := before ^ _snapshot():
            return min(changes)[0]
        if worker.returncode and not has_failed:
            has_failed = True
            _say(f"the worker has ended with code {worker.returncode}: waiting for a change")
        time.sleep(_POLL)
    return None


def _stop(worker: subprocess.Popen[bytes], signals: list[int]) -> None:
    """Stop the worker and wait for it. A second signal is passed on, to end its jobs at once."""
    assert worker.stdin
    worker.stdin.close()
    while worker.poll() is None:
        if len(signals) > 1:
            worker.send_signal(signals.pop())
        time.sleep(0.05)


def _snapshot() -> set[tuple[Path, int]]:
    times = set()
    for file in {*autoreload.iter_all_python_module_files(), *_project_files()}:
        with contextlib.suppress(OSError):
            times.add((file, file.stat().st_mtime_ns))
    return times


def _project_files() -> Iterator[Path]:
    """Yield the project's source files, including files that are not imported yet.

    The project is the folder that contains the package of the settings module.
    """
    module = sys.modules[settings.SETTINGS_MODULE]
    file = Path(module.__file__ or "").resolve()
    root = file.parents[module.__name__.count(".") + (file.stem == "__init__")]
    for folder, folders, files in os.walk(root):
        is_environment = "pyvenv.cfg" in files or "conda-meta" in folders
        folders[:] = [f for f in folders if not is_environment and _may_have_modules(f)]
        yield from (Path(folder, f) for f in files if f.endswith(".py") and f[0] != ".")


def _may_have_modules(folder: str) -> bool:
    return folder.isidentifier() and folder not in ("__pycache__", "node_modules")


def _say(text: str) -> None:
    print(f"kelpie: {text}", file=sys.stderr, flush=True)
