"""Writes the worker's log to stderr, so that a stderr that nobody reads cannot block the worker.

While stderr is read, `write` returns only after its line was written, so a crash loses no line. A
blocked write cannot be interrupted, so a thread does the writing. Once a line has waited for
100 ms, further lines go to a buffer. If that is full they are dropped, and a later line says how
many. Each process of a worker has its own thread and buffer.

The thread writes to the file descriptor. If it blocked inside `sys.stderr`, it would hold a lock
that Python needs to start a process, and to exit.
"""

from __future__ import annotations

import atexit
import logging
import os
import sys
import threading
import time
import traceback
from dataclasses import dataclass, field
from queue import SimpleQueue
from typing import Any

LAYOUT = "%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"

_PATIENCE = 0.1
_EXIT_WAIT = 1.0  # the children exit first and then the parent, so a worker waits up to 2 s
_BUFFER_SIZE = 1 << 20
_ATOMIC_SIZE = 4096  # Linux does not mix writes up to this size with the writes of other processes
_RETRY_FULL_AFTER = 0.005
_NOTICE = "%d lines of the log were dropped, because it could not be written"


@dataclass
class _Line:
    text: bytes
    end: int  # the bytes of all lines that were queued so far, with this line
    dropped: int  # all lines that were dropped before this line
    unwritten: threading.Lock = field(default_factory=threading.Lock)  # held until it is written


class _Queue:
    """Passes lines from the threads that log to the thread that writes.

    The stop of a job can raise an exception anywhere in a thread that logs. So the two sides share
    no lock, and each counter is changed by one side only.
    """

    def __init__(self) -> None:
        self._lines: SimpleQueue[_Line] = SimpleQueue()
        # Changed by the threads that log, under the lock:
        self._lock = threading.RLock()  # a signal handler may log, too
        self._has_thread = False
        self._is_blocked = False  # a line has waited too long, and lines have waited ever since
        self._queued = 0  # bytes
        self._dropped = 0  # lines
        self._gave_up_at = -1  # the value of _written when a flush last waited in vain
        # Changed by the thread that writes:
        self._written = 0  # bytes
        self._failed = 0  # lines whose write has failed
        self._reported = 0  # dropped and failed lines that a notice has counted

    def write(self, text: bytes, *, may_drop: bool) -> None:
        with self._lock:
            backlog = self._queued - self._written
            if backlog <= 0:
                self._is_blocked = False
            if not self._is_blocked:
                self._is_blocked = not self._add(text).unwritten.acquire(timeout=_PATIENCE)
                return
            if backlog >= _BUFFER_SIZE and may_drop:
                self._dropped += 1
            else:
                self._add(text)
        time.sleep(0)  # the thread needs the GIL to catch up with a task that logs in a loop

    def flush(self) -> None:
        with self._lock:
            if not self._has_thread or self._gave_up_at == self._written:
                return
            marker = self._add(b"")
        if not marker.unwritten.acquire(timeout=_EXIT_WAIT):
            self._gave_up_at = self._written

    def _add(self, text: bytes) -> _Line:
        line = _Line(text, self._queued + len(text), self._dropped)
        line.unwritten.acquire()
        self._lines.put(line)
        self._queued = line.end
        if not self._has_thread:
            try:
                threading.Thread(target=self._write_forever, name="kelpie_log", daemon=True).start()
                self._has_thread = True
            except RuntimeError:  # Python is exiting, or the system has no more threads
                self._write_lines([self._lines.get()])
        return line

    def _write_forever(self) -> None:
        """Join waiting lines into one write, so that the log catches up with a busy worker."""
        following = None
        while True:
            lines = [following or self._lines.get()]
            following, size = None, len(lines[0].text)
            while not following and not self._lines.empty():
                line = self._lines.get()
                size += len(line.text)
                if size <= _ATOMIC_SIZE and line.dropped == lines[0].dropped:
                    lines.append(line)
                else:
                    following = line
            self._write_lines(lines)
            if not following and self._lines.empty():
                self._report(self._dropped)

    def _write_lines(self, lines: list[_Line]) -> None:
        self._report(lines[0].dropped)
        if not _write_whole(b"".join(line.text for line in lines)):
            self._failed += sum(1 for line in lines if line.text)
        self._written = lines[-1].end
        for line in lines:
            line.unwritten.release()

    def _report(self, dropped: int) -> None:
        count = dropped + self._failed - self._reported
        if count > 0:
            record = logging.LogRecord("kelpie", logging.WARNING, "", 0, _NOTICE, (count,), None)
            if _write_whole(f"{logging.Formatter(LAYOUT).format(record)}\n".encode()):
                self._reported += count


def _write_whole(text: bytes) -> bool:
    """Return False if stderr takes no text, as on a full disk or a closed pipe."""
    while text:
        try:
            text = text[os.write(2, text) :]
        except BlockingIOError:  # another process has made the pipe non-blocking
            time.sleep(_RETRY_FULL_AFTER)
        except OSError:
            return False
    return True


_queue = _Queue()


def _reset_after_fork() -> None:
    """The new process has no thread, and the lines that wait are written by its parent."""
    global _queue
    _queue = _Queue()


def _is_real_stderr(stream: Any) -> bool:
    """An app that has replaced `sys.stderr` gets the lines in its own stream."""
    return stream is not None and stream is sys.__stderr__


def _encode(text: str, stream: Any) -> bytes:
    of_console = os.device_encoding(2) if os.name == "nt" else None
    return f"{text}\n".encode(of_console or stream.encoding, "backslashreplace")


def flush() -> None:
    """Wait up to 1 s for the buffered lines. Call it before an exit that skips `atexit`."""
    _queue.flush()


def write_last_words(text: str) -> None:
    """Write why this process exits. The text is kept even if the buffer is full."""
    if _is_real_stderr(sys.stderr):
        _queue.write(_encode(text, sys.stderr), may_drop=False)
    else:
        print(text, file=sys.stderr)


class QueuedHandler(logging.StreamHandler):  # type: ignore[type-arg]  # not generic in Python 3.10
    """The handler that a worker installs if the app has not set up logging."""

    def emit(self, record: logging.LogRecord) -> None:
        if not _is_real_stderr(self.stream):
            super().emit(record)
            return
        try:
            _queue.write(_encode(self.format(record), self.stream), may_drop=True)
        except Exception:
            self._report_bad_record(record)

    def flush(self) -> None:
        """A flush of the real `sys.stderr` could block, and this handler leaves nothing there."""
        if not _is_real_stderr(self.stream):
            super().flush()

    def _report_bad_record(self, record: logging.LogRecord) -> None:
        """It replaces `handleError`, which writes to `sys.stderr` and so could block."""
        if logging.raiseExceptions:
            place = f"{record.pathname}:{record.lineno}"
            text = f"--- Logging error at {place} ---\n{traceback.format_exc().rstrip()}"
            _queue.write(_encode(text, self.stream), may_drop=True)


atexit.register(flush)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_after_fork)
