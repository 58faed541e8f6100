"""Tracks which programs (subprocesses) each job starts, so that stopping the job can end them.

Many jobs share one child process, so the operating system cannot tell which job a program belongs
to. `watch` therefore wraps `subprocess.Popen`, `os.system` and their relatives, and records each
program with the job that is running.

Not every such program may be killed. A job can start a browser that later jobs use too, and nothing
shows who uses it. So a program counts as the job's *own* only while the job waits for its end, as
`subprocess.run` does. runner.py decides what happens to the other programs.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any

from .._sigterm import RETURN_CODES
from . import programs

# In a thread of a ThreadPoolExecutor: the programs of the job that has submitted the work.
_in_pool: ContextVar[Started | None] = ContextVar("kelpie.programs", default=None)


class Started:
    """The programs of one job. Each change is a single operation, so threads need no lock."""

    def __init__(self) -> None:
        self.has_lost_some = False  # a stop has ended some, so the handler's outcome is unreliable
        self._running: dict[int, subprocess.Popen[Any]] = {}
        self._awaited: list[int] = []  # the programs whose end the job is waiting for
        # for each thread that is in os.system, the programs that it had started before
        self._shells: dict[int, list[int]] = {}
        self._at_stop: set[int] = set()  # the programs that were running when the job was stopped
        self._signalled: set[int] = set()  # the programs to which the job itself has sent a signal
        self._had_terminated = False  # a SIGTERM from outside has ended one of the programs

    def add(self, program: subprocess.Popen[Any]) -> None:
        for pid, known in self._running.copy().items():
            if known.returncode is not None:
                self.note_end(pid, known.returncode)
                self._running.pop(pid, None)
        self._running[program.pid] = program

    def note_signal(self, pid: int) -> None:
        self._signalled.add(pid)

    def note_end(self, pid: int | None, returncode: int | None) -> None:
        if returncode in RETURN_CODES and pid not in self._signalled:
            self._had_terminated = True

    def has_terminated(self) -> bool | None:
        """Whether a SIGTERM from outside has ended one of its programs. None if one still runs."""
        codes = {pid: _return_code(known) for pid, known in self._running.copy().items()}
        for pid, code in codes.items():
            self.note_end(pid, code)
        return self._had_terminated or (None if None in codes.values() else False)

    def claim(self, pid: int) -> None:
        """Note that the job waits for a program. If a stop has spared that program, end it now."""
        self._awaited.append(pid)
        if pid in self._at_stop and pid in self._pids():
            self.end(programs.with_descendants([pid]))

    def unclaim(self, pid: int) -> None:
        with contextlib.suppress(ValueError):  # another job has entered the `with` block
            self._awaited.remove(pid)

    @contextlib.contextmanager
    def in_shell(self) -> Iterator[None]:
        """Surround `os.system`, which reveals no pid. Its program is the thread's new child."""
        thread = threading.get_native_id()
        self._shells[thread] = programs.children("self", str(thread))
        try:
            yield
        finally:
            del self._shells[thread]

    def sort(self, of_thread: list[int]) -> tuple[set[int], set[int]]:
        """At a stop, return the job's own programs, and those that other jobs may use."""
        self._at_stop = pids = self._pids().union(of_thread)
        own = pids.intersection(self._awaited.copy())
        for thread, older in self._shells.copy().items():
            own |= set(programs.children("self", str(thread))).difference(older)
        return own, pids - own

    def end(self, found: list[programs.Program]) -> None:
        if found:
            self.has_lost_some = True
            threading.Thread(target=programs.end, args=(found,), daemon=True).start()

    def _pids(self) -> set[int]:
        return {pid for pid, known in self._running.copy().items() if known.returncode is None}


def _return_code(program: subprocess.Popen[Any]) -> int | None:
    """Return the code of a program that has ended. Unlike poll(), this does not reap it."""
    if program.returncode is None and hasattr(os, "waitid"):
        with contextlib.suppress(ChildProcessError):
            if end := os.waitid(os.P_PID, program.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                return end.si_status if end.si_code == os.CLD_EXITED else -end.si_status
    return program.returncode


def watch(of_running_job: Callable[[], Started | None]) -> None:
    """Wrap the calls of the standard library that start programs and wait for them."""

    def current() -> Started | None:
        return of_running_job() or _in_pool.get()

    @contextlib.contextmanager
    def awaiting(pid: int) -> Iterator[None]:
        started = current() or Started()
        started.claim(pid)
        try:
            yield
        finally:
            started.unclaim(pid)

    def start(call: Any, program: Any, /, *args: Any, **kwargs: Any) -> None:
        call(program, *args, **kwargs)
        if started := current():
            started.add(program)

    def enter(call: Any, program: Any, /) -> Any:
        if started := current():
            started.claim(program.pid)
        return call(program)

    def leave(call: Any, program: Any, /, *args: Any, **kwargs: Any) -> Any:
        if started := current():
            started.unclaim(program.pid)
        return call(program, *args, **kwargs)

    def wait(call: Any, program: Any, /, *args: Any, **kwargs: Any) -> Any:
        with awaiting(program.pid):
            return call(program, *args, **kwargs)

    async def await_end(call: Any, program: Any, /, *args: Any, **kwargs: Any) -> Any:
        with awaiting(program.pid):
            return await call(program, *args, **kwargs)

    def system(call: Any, /, *args: Any, **kwargs: Any) -> Any:
        started = current() or Started()
        with started.in_shell():
            status = call(*args, **kwargs)
        if os.name == "posix" and status > 0:
            started.note_end(None, os.waitstatus_to_exitcode(status))
        return status

    def send_signal(call: Any, program: Any, /, *args: Any, **kwargs: Any) -> Any:
        if started := current():
            started.note_signal(program.pid)
        return call(program, *args, **kwargs)

    def submit(call: Any, pool: Any, fn: Any, /, *args: Any, **kwargs: Any) -> Any:
        if type(pool) is ThreadPoolExecutor and (started := current()):  # a subclass may pickle
            fn = functools.partial(_call_for, started, fn)
        return call(pool, fn, *args, **kwargs)

    _wrap(subprocess.Popen, __init__=start, __enter__=enter, __exit__=leave)
    _wrap(subprocess.Popen, wait=wait, communicate=wait, send_signal=send_signal)
    _wrap(asyncio.subprocess.Process, wait=await_end, communicate=await_end)
    _wrap(asyncio.subprocess.Process, send_signal=send_signal, terminate=send_signal)
    _wrap(os, system=system)
    os.system.__module__ = "os"  # where pickle finds it, as for Pool.map(os.system, ...)
    _wrap(ThreadPoolExecutor, submit=submit)


def _wrap(owner: object, **wrappers: Callable[..., Any]) -> None:
    def around(call: Any, wrapper: Callable[..., Any]) -> Any:
        return functools.wraps(call)(lambda *args, **kwargs: wrapper(call, *args, **kwargs))

    for name, wrapper in wrappers.items():
        setattr(owner, name, around(getattr(owner, name), wrapper))


def _call_for(started: Started, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    token = _in_pool.set(started)
    try:
        return fn(*args, **kwargs)
    finally:
        _in_pool.reset(token)
