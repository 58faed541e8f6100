"""For --reload: runs the command again as a child, and restarts that when the code changes.

Django's reloader would kill running jobs, and end at a syntax error. This one asks the worker
to stop by closing its stdin, which also happens if the reloader is killed.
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
    return os.environ.pop(_VARIABLE, None) is not None


def stop_with_reloader(worker: Worker) -> None:
    pipe = os.dup(0)
    with open(os.devnull) as empty:  # a program that a task starts must not wait for the pipe
        os.dup2(empty.fileno(), 0)

    def wait() -> None:
        os.read(pipe, 1)
        worker.stop()

    threading.Thread(target=wait, name="kelpie_reload", daemon=True).start()


def run_with_reloader() -> int:
    """Return the exit code of the last worker."""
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
    has_failed = False
    while not signals and worker.poll() not in (0, 2):  # no change of the code mends a wrong flag
        if changes := before ^ _snapshot():
            return min(changes)[0]
        if worker.returncode and not has_failed:
            has_failed = True
            _say(f"the worker has ended with code {worker.returncode}: waiting for a change")
        time.sleep(_POLL)
    return None


def _stop(worker: subprocess.Popen[bytes], signals: list[int]) -> None:
    """A second signal skips the grace."""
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
    """Yield the sources beside the package of the settings, also those that nobody has imported."""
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
