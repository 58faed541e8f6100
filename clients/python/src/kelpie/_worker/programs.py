"""Finds and ends the programs (subprocesses) that handlers have started.

When a job times out or is cancelled, a program such as ffmpeg would otherwise keep running, perhaps
beside the job's next attempt. Such a program gets SIGTERM, and SIGKILL half a second later. On
Linux, /proc also reveals the program's own descendants, so they are ended too. started.py decides
which programs belong to which job.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

_PATIENCE = 0.5  # seconds between SIGTERM and SIGKILL
_PYTHON = "/proc/self/exe"
_KILL: int = getattr(signal, "SIGKILL", signal.SIGTERM)


class Program(NamedTuple):
    pid: int
    born: int | None
    """Its start time in clock ticks, which tells it from a later process with the same pid."""


def of_thread(native_id: int | None, seconds: float) -> list[int]:
    """Return the programs that a thread has started within the last `seconds`, by any means.

    Python processes are left out, because a multiprocessing.Pool hangs if its processes are killed.
    """
    if sys.platform != "linux":
        return []
    since = int((time.clock_gettime(time.CLOCK_BOOTTIME) - seconds) * os.sysconf("SC_CLK_TCK"))
    found = []
    for pid in children("self", str(native_id)):
        with contextlib.suppress(OSError):  # it has ended, or runs as another user
            if (_born(pid) or 0) >= since and not os.path.samefile(f"/proc/{pid}/exe", _PYTHON):
                found.append(pid)
    return found


def with_descendants(pids: Iterable[int]) -> list[Program]:
    found = []
    for pid in pids:
        found += [Program(pid, _born(pid)), *with_descendants(children(str(pid), "*"))]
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


def children(pid: str, thread: str) -> list[int]:
    """Return the children of one thread of a process, or with "*" of all its threads."""
    found: list[int] = []
    with contextlib.suppress(OSError):  # a process can end at any time
        for path in Path(f"/proc/{pid}/task").glob(f"{thread}/children"):
            with contextlib.suppress(OSError):
                found += map(int, path.read_bytes().split())
    return found


def _born(pid: int) -> int | None:
    try:
        return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
    except (OSError, IndexError):
        return None
