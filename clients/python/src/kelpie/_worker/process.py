"""Starts one child process for the parent, exchanges messages with it, and kills it if needed.

A child runs the user's handlers, so it can hang or die at any time, and the parent must never block
on it. That is why each direction of the pipe has its own thread. Before a kill, the child is made
to dump its stacks, so that the error of a timed-out job can show where its handler hung. child.py
is the other side.
"""

from __future__ import annotations

import contextlib
import marshal
import multiprocessing
import os
import signal
import time
from collections.abc import Callable, Iterator
from multiprocessing import resource_tracker
from queue import SimpleQueue
from typing import Any

from . import child, programs, stacks
from .protocol import (
    INTERRUPT_SIGNAL,
    MAX_AHEAD,
    STACKS_SIGNAL,
    STOP_SIGNALS,
    Marks,
    Message,
    Setup,
)
from .threads import guarded_thread

_DUMP_TIME = 1.0


class Process:
    """The parent's handle on one child. Creating it starts the child."""

    def __init__(
        self,
        setup: Setup,
        on_message: Callable[[Process, Message, float], None],
        on_end: Callable[[], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        context: Any = multiprocessing.get_context("forkserver" if setup.preload else "spawn")
        self.marks: Marks = context.RawArray("d", setup.concurrency + MAX_AHEAD)
        self._pipe, pipe = context.Pipe()
        lifeline, self._lifeline = context.Pipe(duplex=False)
        self._dump, dump = context.Pipe(duplex=False)
        self._process = context.Process(
            target=child.main, args=(setup, self.marks, pipe, lifeline, dump), name="kelpie"
        )
        with pipe, lifeline, dump, _stop_signals_blocked():
            if setup.preload:
                from .preload import start_server

                start_server(setup.target)
            self._process.start()
        self.pid: int = self._process.pid
        self.stacks = ""  # where its handlers were; set by `kill`
        self._has_one_slot = setup.concurrency == 1
        self._programs: list[programs.Program] = []
        self._messages: SimpleQueue[tuple[str, Any] | None] = SimpleQueue()
        self._reader = guarded_thread("read", lambda: self._read(on_message, on_end), on_error)
        self._writer = guarded_thread("write", self._write, on_error)

    def connect(self) -> None:
        self._reader.start()
        self._writer.start()

    def send(self, verb: str, argument: object = None) -> None:
        """Queue a message for the child. This never blocks, even if the child does not read."""
        self._messages.put((verb, argument))

    def kill(self) -> None:
        """Make the child dump its stacks, which works without the GIL, and then kill it."""
        if self.exit_code() is not None:
            return
        # listed before the kill, because some programs may have left the child's process group
        self._programs = programs.with_descendants([self.pid])[1:]
        has_dump, deadline = self._signal(STACKS_SIGNAL), time.monotonic() + _DUMP_TIME
        while has_dump and self.exit_code() is None and time.monotonic() < deadline:
            time.sleep(0.005)
        self._process.kill()
        self._process.join()
        if has_dump and self._dump.poll():
            dump = os.read(self._dump.fileno(), 1 << 16)
            self.stacks = stacks.of_dump(dump.decode(errors="replace"))

    def exit_code(self) -> int | None:
        code: int | None = self._process.exitcode
        return code

    def close(self) -> None:
        """End the programs of a child that has ended, and wait for its last messages."""
        self._messages.put(None)
        programs.end(self._programs, group=self.pid)
        for thread in self._reader, self._writer:
            thread.join(0.5)  # a process that a handler has forked may hold the pipe open
        if not self._reader.is_alive() and not self._writer.is_alive():
            self._pipe.close()
        self._lifeline.close()
        self._dump.close()

    def _signal(self, number: int) -> bool:
        with contextlib.suppress(OSError):
            if number:
                os.kill(self.pid, number)
                return True
        return False

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while message := self._messages.get():
                self._pipe.send_bytes(marshal.dumps(message))
                verb, argument = message
                # A child that holds the GIL cannot read the message, but may react to a signal.
                if verb == "stop" and self._has_one_slot and self.marks[argument[0]] > 0:
                    self._signal(INTERRUPT_SIGNAL)

    def _read(
        self, on_message: Callable[[Process, Message, float], None], on_end: Callable[[], None]
    ) -> None:
        while True:
            try:
                message = self._pipe.recv_bytes()
            except (EOFError, OSError):
                break
            on_message(self, marshal.loads(message), time.monotonic())
        on_end()


@contextlib.contextmanager
def _stop_signals_blocked() -> Iterator[None]:
    """Block SIGTERM and SIGINT while a child starts.

    The child inherits the mask, so a Ctrl-C cannot kill it before it has set its signal handlers.
    """
    if not hasattr(signal, "pthread_sigmask"):
        yield
        return
    resource_tracker.ensure_running()  # its start would unblock the signals
    before = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
