"""Finds and ends the programs that handlers have started. Only Linux shows their children too."""

from __future__ import annotations

import contextlib
import functools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

_PATIENCE = 0.5  # between SIGTERM and SIGKILL
_KILL: int = getattr(signal, "SIGKILL", signal.SIGTERM)


class Program(NamedTuple):
    pid: int
    born: int | None
    """In clock ticks. It tells a process from a later one with the same pid."""


def watch(on_start: Callable[[subprocess.Popen[Any]], None]) -> None:
    """Report each program that subprocess or asyncio starts, in the context of the caller."""
    start = subprocess.Popen.__init__

    @functools.wraps(start)
    def start_and_report(self: subprocess.Popen[Any], *args: Any, **kwargs: Any) -> None:
        start(self, *args, **kwargs)
        on_start(self)

    subprocess.Popen.__init__ = start_and_report  # type: ignore[method-assign]


def of_thread(native_id: int | None, seconds: float) -> list[int]:
    """Return the programs that a thread has started in the last seconds, as with os.system.

    Python processes are left out. A multiprocessing.Pool hangs if others end its processes.
    """
    if sys.platform != "linux":
        return []
    since = int((time.clock_gettime(time.CLOCK_BOOTTIME) - seconds) * os.sysconf("SC_CLK_TCK"))
    python = os.path.realpath("/proc/self/exe")
    return [
        pid
        for pid in _children("self", str(native_id))
        if (_born(pid) or 0) >= since and os.path.realpath(f"/proc/{pid}/exe") != python
    ]


def with_descendants(pids: Iterable[int]) -> list[Program]:
    found = []
    for pid in pids:
        found += [Program(pid, _born(pid)), *with_descendants(_children(str(pid), "*"))]
    return found


def end(programs: list[Program], group: int | None = None) -> None:
    """Send SIGTERM to programs and to a process group, and soon SIGKILL to what is left."""

    def send(number: int) -> bool:
        has_reached = False
        pids = {program.pid for program in programs if _born(program.pid) == program.born}
        for pid in [*pids, -group] if group and hasattr(os, "killpg") else pids:
            with contextlib.suppress(OSError):
                os.kill(pid, number)
                has_reached = True
        return has_reached

    deadline, is_left = time.monotonic() + _PATIENCE, send(signal.SIGTERM)
    while is_left and time.monotonic() < deadline:
        time.sleep(0.02)
        is_left = sys.platform != "win32" and send(0)
    if is_left:
        programs = with_descendants(pid for pid, born in programs if _born(pid) == born)
        send(_KILL)


def _children(pid: str, thread: str) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(OSError):  # a process can end at any time
        for path in Path(f"/proc/{pid}/task").glob(f"{thread}/children"):
            with contextlib.suppress(OSError):
                children += map(int, path.read_bytes().split())
    return children


def _born(pid: int) -> int | None:
    try:
        return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
    except (OSError, IndexError):
        return None
