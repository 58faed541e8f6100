"""The Job that a handler gets in a worker's child process, and the ways to stop that handler.

Python cannot kill a thread, so a timeout or a cancel must reach the handler in another way.
`RunningJob.stop` sets a flag that `job.check` and `job.sleep` notice. It also cancels an async
handler, and interrupts a handler in the main thread with a signal if the process has only one slot.
If the handler is still running after `stuck_after`, `RunningJob.interrupt` raises Stopped in its
thread. The parent kills the process if that does not help either.

RunningJob also implements the methods of Job that need a worker, such as saving values and writing
output.
"""

from __future__ import annotations

import asyncio
import ctypes
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

from .._ending import stop
from .._job import Job, Stopped, running
from .._moves import Timing
from .._resume import Resume
from .._saved import Call
from .._task import Handler
from . import programs, stacks
from .lease import timeout_of
from .output import LAST_SEND_WAIT, OutputSender, Unsent
from .protocol import INTERRUPT_SIGNAL, Failure
from .started import Started

_LAST_SEND_AFTER_STOP = 0.25
_READER_TIME = 1.0  # seconds that the parent's signal waits for its "stop" message to be read


@dataclass
class Host:
    """What the jobs of a child share."""

    call_saved: Call
    # queues a note for the parent; `note_now` also waits until the note is sent
    note: Callable[[str, object], None]
    note_now: Callable[[str, object], None]
    output: OutputSender
    grace: float
    queues: tuple[str, ...] = ()  # the queues that the worker serves
    stopped_at: float | None = None  # when the whole worker began to shut down


class RunningJob(Job):
    host: Host
    cell: int
    start_by: float
    failure: Failure | None
    handler: Handler
    on_loop: bool
    started_at = 0.0
    task: asyncio.Task[None] | None = None  # the asyncio task of an async handler that has started
    started: Started | None = None  # its programs; made on first use, as few jobs have any
    unsent: Unsent | None = None  # its output; also made on first use
    _renewed_at = 0.0  # seconds after the start at which a save last restarted the timeout
    _is_stuck = False
    _is_signalled = False  # the next signal may raise Stopped
    _was_interrupted = False

    def _shares_slots_with(self, queue: str) -> bool:
        return queue in self.host.queues

    def stack(self) -> str:
        """Return where the handler is now, as the lines of a traceback."""
        stand_in = self._joined and self._joined.stand_in
        if isinstance(stand_in, RunningJob) and stand_in is not self:
            return stand_in.stack()
        if self.task and not self._blocks_loop():
            return stacks.of_coroutine(self.task.get_coro())
        thread = self._thread
        return stacks.of_thread(thread.ident) if thread else ""

    def stop(self, reason: str, is_alone: bool) -> None:
        """Tell the handler to end. If it is alone in its process, interrupt it."""
        self._is_signalled = is_alone
        stop(self, reason)
        if is_alone and self.started_at:
            _signal_main_thread()
        if task := self.task:
            task.get_loop().call_soon_threadsafe(self._cancel, task)

    def interrupt(self) -> None:
        """Raise Stopped in a handler that ignores its stop.

        Only in the main thread does that also end a blocking call. Another thread gets the
        exception when it next runs Python code.
        """
        thread = self._thread
        self._is_stuck = True
        if thread is threading.main_thread() and INTERRUPT_SIGNAL:
            self._is_signalled = True
            _signal_main_thread()
        elif thread and thread.ident and (not self.task or self._blocks_loop()):
            self._knows_stop = True
            ident, error = ctypes.c_ulong(thread.ident), ctypes.py_object(Stopped)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, error)

    def sort_programs(self) -> tuple[set[int], set[int]]:
        """Return the pids of this job's own programs, and of those that other jobs may use too."""
        of_thread = []
        if (thread := self._thread) and not self.task:
            of_thread = programs.of_thread(thread.native_id, time.monotonic() - self.started_at)
        return self.programs().sort(of_thread)

    def programs(self) -> Started:
        started: Started = self.started or vars(self).setdefault("started", Started())  # atomic
        return started

    def finish_output(self) -> None:
        """Wait briefly until a node has stored all output, which must come before the outcome."""
        wait = _LAST_SEND_AFTER_STOP if self._stop else LAST_SEND_WAIT
        if self.unsent is not None and not self.host.output.finish(self.unsent, wait):
            self.log("warning: the end of the output could not be stored")

    def _write(self, text: str) -> None:
        unsent = self.unsent
        if unsent is None:
            unsent = vars(self).setdefault("unsent", Unsent(self._fields["lease"]))  # atomic
        self.host.output.write(unsent, text)

    def _new_resume(self) -> Resume:
        return Resume(self, self.host.call_saved)

    def _advance(self) -> None:
        """Tell the parent that a suspect has saved a new value, so it may take another suspect."""
        if self._fields.get("suspect"):
            self.host.note("advanced", self.cell)

    def _renew(self, sent_at: float, deadline: str) -> None:
        """Restart the timeout after a save, if half of it has passed, and tell the parent."""
        timing = self._timing()
        if timing.is_half_over and not self._is_halted:
            self._renewed_at = sent_at - self.started_at
            left = timedelta(seconds=self._renewed_at + timing.timeout - timing.age)
            self._fields["deadline"] = (datetime.now(timezone.utc) + left).isoformat()
            self.host.note_now("renewed", (self.cell, self._fields["lease"], sent_at))

    def _timing(self) -> Timing:
        host, now = self.host, time.monotonic()
        age = now - self.started_at
        timeout = timeout_of(self._fields["options"])
        timing = Timing(age, timeout, host.grace, grace=host.grace, renewed_at=self._renewed_at)
        if host.stopped_at is None:
            return timing
        return timing._replace(grace_left=host.stopped_at + host.grace - now, is_leaving=True)

    def _has_lost_programs(self) -> bool:
        return self.started is not None and self.started.has_lost_some

    def _has_terminated_program(self) -> bool | None:
        return self.started is not None and self.started.has_terminated()

    def _blocks_loop(self) -> bool:
        """Return whether the async handler is running right now, rather than awaiting."""
        task = self.task
        return task is not None and asyncio.current_task(task.get_loop()) is task

    def _cancel(self, task: asyncio.Task[None]) -> None:
        if not self._was_interrupted:
            self._knows_stop = True
            task.cancel()


def _signal_main_thread() -> None:
    if INTERRUPT_SIGNAL and (main := threading.main_thread().ident):
        signal.pthread_kill(main, INTERRUPT_SIGNAL)


def programs_of_running_job() -> Started | None:
    job = running.get()
    return job.programs() if isinstance(job, RunningJob) else None


def on_interrupt_signal(*_: object) -> None:
    """Raise Stopped in the handler that the main thread runs, unless it will end by itself.

    The signal comes from this process, and also from the parent. The parent's signal helps against
    a long regular expression, which keeps the GIL but does react to signals. It can arrive before
    the message "stop" has been read, so this function waits briefly for that message.
    """
    job = running.get()
    if not isinstance(job, RunningJob):
        return
    # A callback of the event loop can run in the job's context. An exception there would not reach
    # the handler, and would lose the wake-up of some task.
    if job.task and not job._is_stuck and not asyncio.current_task(job.task.get_loop()):
        return
    deadline = time.monotonic() + _READER_TIME
    while not job._stop and time.monotonic() < deadline:
        time.sleep(0.002)
    if not job._stop or not job._is_signalled:
        return
    job._is_signalled = False
    ends_itself = job._knows_stop or job._watches_stop
    if job._thread is threading.main_thread() and (job._is_stuck or not ends_itself):
        job._knows_stop = job._was_interrupted = True
        raise Stopped(job._stop)
