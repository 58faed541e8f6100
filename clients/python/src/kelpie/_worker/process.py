"""The parent's side of a child process."""

from __future__ import annotations

import contextlib
import marshal
import multiprocessing
import os
import signal
import threading
from collections.abc import Callable, Iterator
from multiprocessing import resource_tracker
from queue import SimpleQueue

from . import child
from .child import Outcomes, Reports
from .target import Target


class Process:
    """Starts a child, with a thread for each direction of its pipe.

    Only the thread that supervises may create it, because Linux ends a child with that thread.
    """

    def __init__(
        self,
        target: Target,
        concurrency: int,
        on_message: Callable[[Process, Reports, Outcomes], None],
        on_end: Callable[[], None],
    ) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(
            target=child.main, args=(theirs, target, concurrency, os.getpid()), name="kelpie"
        )
        with theirs, _stop_signals_blocked():
            self._process.start()
        self.pid = self._process.pid
        self._messages: SimpleQueue[tuple[str, object] | None] = SimpleQueue()
        self._reader = threading.Thread(target=self._read, args=(on_message, on_end), daemon=True)
        self._writer = threading.Thread(target=self._write, daemon=True)

    def connect(self) -> None:
        self._reader.start()
        self._writer.start()

    def send(self, verb: str, argument: object = None) -> None:
        """It never blocks, even if the child does not read."""
        self._messages.put((verb, argument))

    def kill(self) -> None:
        self._process.kill()

    def exit_code(self) -> int | None:
        return self._process.exitcode

    def close(self) -> None:
        """Wait for the end of the child, and for its last messages."""
        self._process.join()
        self._messages.put(None)
        for thread in self._reader, self._writer:
            thread.join(0.5)  # a process that a handler has forked may hold the pipe open
        if not self._reader.is_alive() and not self._writer.is_alive():
            self._pipe.close()

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while message := self._messages.get():
                self._pipe.send_bytes(marshal.dumps(message))  # type: ignore[arg-type]

    def _read(
        self, on_message: Callable[[Process, Reports, Outcomes], None], on_end: Callable[[], None]
    ) -> None:
        with contextlib.suppress(EOFError, OSError):
            while True:
                on_message(self, *marshal.loads(self._pipe.recv_bytes()))
        on_end()


@contextlib.contextmanager
def _stop_signals_blocked() -> Iterator[None]:
    """A child inherits the mask, so a Ctrl-C cannot hit it before it has set its handlers."""
    if not hasattr(signal, "pthread_sigmask"):
        yield
        return
    resource_tracker.ensure_running()  # its start would unblock the signals
    before = signal.pthread_sigmask(signal.SIG_BLOCK, child.STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
