"""Collects what a child process has to tell its parent, and writes it to their pipe.

Handlers in many threads produce outcomes, progress and log lines. A separate write for each would
be slow with short jobs. So one thread sends everything that has gathered during its previous write
as one message. What must not be held up by a handler that blocks the process is sent at once
instead. protocol.py describes the messages.

This has nothing to do with the outbox table in a user's database.
"""

from __future__ import annotations

import contextlib
import marshal
import threading
from multiprocessing.connection import Connection
from queue import SimpleQueue

from .._job import MAX_LOG_LINES, Progress
from .._threads import start_in_wait_thread
from .protocol import UNKNOWN_TIME, Notes, Outcomes, Reports


class Outbox:
    """The unsent reports, notes and outcomes of one child. Any thread may add to it."""

    def __init__(self, pipe: Connection) -> None:
        self.mean_time = UNKNOWN_TIME
        self.reports: Reports = {}
        self._pipe = pipe
        self._lock = threading.Lock()
        self._sending = threading.Lock()
        self._notes: Notes = []
        self._outcomes: Outcomes = []
        self._wake: SimpleQueue[None] = SimpleQueue()

    def report(self, lease: str, progress: Progress | None, line: str | None) -> None:
        with self._lock:
            if not self.reports:
                self._wake.put(None)
            last, lines = self.reports.get(lease) or (None, [])
            if line is not None:
                lines = [*lines, line][-MAX_LOG_LINES:]
            self.reports[lease] = progress or last, lines

    def note(self, verb: str, argument: object) -> None:
        with self._lock:
            self._notes.append((verb, argument))
        self._wake.put(None)

    def note_now(self, verb: str, argument: object) -> None:
        """Like `note`, but wait until the note is sent, so that no handler can hold it up."""
        self.note(verb, argument)
        # Write from another thread, because a stop can raise an exception in this thread and cut
        # the message in two.
        start_in_wait_thread(self._flush).result()

    def add(self, cell: int, settlement: bytes | None) -> None:
        with self._lock:
            if not self._outcomes:
                self._wake.put(None)
            self._outcomes.append((cell, settlement))

    def send(self, cell: int, settlement: bytes | None) -> None:
        """Like `add`, but the outcome has left the process when this returns."""
        with self._lock:
            self._outcomes.append((cell, settlement))
        self._flush()

    def send_forever(self) -> None:
        # the first message tells the parent that the child is ready
        self._flush(even_if_empty=True)
        while True:
            self._wake.get()
            self._flush()

    def _flush(self, even_if_empty: bool = False) -> None:
        # After an OSError the parent is gone, and the thread that reads the pipe notices that.
        with self._sending, contextlib.suppress(OSError):
            with self._lock:
                parts = self.reports, self._notes, self._outcomes
                self.reports, self._notes, self._outcomes = {}, [], []
            if any(parts) or even_if_empty:
                self._pipe.send_bytes(marshal.dumps((*parts, self.mean_time)))
