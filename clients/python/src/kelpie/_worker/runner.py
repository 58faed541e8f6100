"""The main loop of a child process: it takes jobs from the parent and runs their handlers.

One thread reads the parent's messages (see protocol.py). A job starts as soon as one of the child's
`concurrency` slots is free, and a finished job passes its slot straight to the next waiting job.
`def` handlers run in threads, and async handlers share one event loop. Outcomes go back to the
parent through outbox.py.

With only one slot, `def` handlers run in the main thread, because only there can a signal interrupt
a blocking call. The event loop then runs in another thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import logging
import marshal
import mmap
import os
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from multiprocessing.connection import Connection
from queue import SimpleQueue
from time import monotonic
from typing import Any, TypeVar

from .._app import App
from .._attempt import COMPLETED, RELEASED, acall_error_hooks, arun, call_error_hooks, run
from .._job import Stopped, TimedOut
from .._threads import in_wait_thread
from . import log_queue, programs
from .calls import ChildLists
from .outbox import Outbox
from .output import OutputSender
from .protocol import AHEAD_TIME, UNKNOWN_TIME, Failure, Marks, Order, Setup
from .running import Host, RunningJob
from .threads import guarded_thread

T = TypeVar("T")

log = logging.getLogger("kelpie")

_COMPLETED = COMPLETED.settlement
_UNKNOWN_KIND = b'{"outcome":"snoozed","after":"10000ms"}'
_ERRORS = {error.__name__: error for error in (TimedOut, Stopped, ChildProcessError)}


class Runner:
    def __init__(self, app: App, setup: Setup, pipe: Connection, marks: Marks) -> None:
        self._handlers = app._handlers
        self._hooks = app._hooks
        self._read_inputs = app._client.inputs
        self._concurrency = setup.concurrency
        self._max_memory = setup.max_memory
        self._pipe = pipe
        self._marks = marks
        self._outbox = Outbox(pipe)
        output, outbox = OutputSender(app._client.write_output, _start), self._outbox
        self._host = Host(
            app._client.saved, outbox.note, outbox.note_now, output, setup.grace, setup.queues
        )
        self._lists = ChildLists(setup.concurrency, app._hooks, self._host, self._stop_call)
        self._jobs: dict[int, RunningJob] = {}  # by cell
        self._lock = threading.Lock()  # guards `_waiting` and `_free`
        self._waiting: deque[RunningJob] = deque()
        self._free = setup.concurrency
        self._for_threads: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._tasks: set[asyncio.Task[None]] = set()  # the loop has only weak references
        self._unknown_kinds: set[str] = set()
        self._draining = False
        # programs of stopped jobs that other jobs may use; they are ended at the exit
        self.spared: list[programs.Program] = []

    def run(self) -> None:
        """Run jobs until the parent says "exit"."""
        has_plain = not all(handler.is_async for handler in self._handlers.values())
        if not has_plain or self._concurrency > 1:
            asyncio.run(self._serve(threads=self._concurrency if has_plain else 0))
            return
        served: Future[None] = Future()
        served.add_done_callback(lambda _: self._for_threads.put(None))
        context = contextvars.copy_context()
        _start(functools.partial(_fill, served, context, lambda: asyncio.run(self._serve(0))))
        self._run_forever()
        served.result()

    async def _serve(self, threads: int) -> None:
        self._loop, self._exit = asyncio.get_running_loop(), asyncio.Event()
        if self._hooks.need_loop:  # the async hooks of each job may need a thread
            self._loop.set_default_executor(ThreadPoolExecutor(self._concurrency + 32))
        async with self._hooks.async_lifespan():
            for _ in range(threads):
                _start(self._run_forever)
            _start(self._outbox.send_forever)
            _start(self._read_forever)
            await self._exit.wait()

    def _read_forever(self) -> None:
        while True:
            try:
                verb, argument = marshal.loads(self._pipe.recv_bytes())
            except (EOFError, OSError):  # the parent has died, so nobody renews the leases
                if hasattr(os, "killpg"):
                    os.killpg(os.getpid(), signal.SIGKILL)
                os._exit(1)
            if verb == "run":
                self._accept(argument)
            elif verb == "stop" and (job := self._jobs.get(argument[0])):
                with _optional("find the stack", job):
                    self._outbox.note("stack", (job.cell, job.stack()))
                is_alone = self._concurrency == 1
                self._stop(job, functools.partial(job.stop, argument[1], is_alone))
            elif verb == "interrupt" and (job := self._jobs.get(argument)):
                self._stop(job, job.interrupt)
            elif verb == "ping":
                self._note_alive(False)
                self._loop.call_soon_threadsafe(self._note_alive, True)
            elif verb == "drain":
                self._draining = True
                self._host.stopped_at = monotonic()
                self._loop.call_soon_threadsafe(self._lists.close)
            elif verb == "retired":
                self._loop.call_soon_threadsafe(self._lists.close)
            elif verb == "exit":
                self._loop.call_soon_threadsafe(self._exit.set)

    def _stop(self, job: RunningJob, tell_handler: Callable[[], None]) -> None:
        """Stop a handler, and end the programs that it has started.

        The programs are listed first. Once the handler knows of the stop, it may start programs for
        its clean-up, or kill a program and so hide that program's children.
        """
        found: list[programs.Program] = []
        with _optional("find the programs", job):
            found = programs.with_descendants(self._programs_to_end(job))
        job.programs().has_lost_some |= bool(found)
        tell_handler()
        with _optional("end the programs", job):
            job.programs().end(found)
        if found:
            pids = ", ".join(str(program.pid) for program in found)
            log.info("ending the programs of job %s: %s", job.id, pids)

    def _stop_call(self, stand_in: RunningJob, reason: str) -> None:
        self._stop(stand_in, functools.partial(stand_in.stop, reason, is_alone=False))

    def _programs_to_end(self, job: RunningJob) -> set[int]:
        """Return the programs to end now, for a job that is being stopped.

        A program that the job has started but does not wait for, such as a browser, may serve other
        jobs too. It is spared while other jobs run, and this process is replaced to get rid of it.
        """
        own, shared = job.sort_programs()
        if not shared:
            return own
        self._retire(f"job {job.id} leaves a program that other jobs may use")
        if any(other.started_at and not other._stop for other in self._others(job)):
            self.spared += programs.with_descendants(shared)
            return own
        return own | shared

    def _others(self, job: RunningJob) -> list[RunningJob]:
        return [other for other in self._jobs.copy().values() if other is not job]

    def _retire(self, reason: str) -> None:
        """Start no more jobs, and let the parent replace this process."""
        if not self._draining:
            self._draining = True
            self._outbox.note("retire", reason)

    def _note_alive(self, on_loop: bool) -> None:
        """Answer a ping for the handlers in threads, or for those on the event loop.

        The second answer is sent from the loop itself, so it is missing if the loop is blocked.
        """
        jobs = self._jobs.copy()
        self._outbox.note("alive", [cell for cell in jobs if jobs[cell].on_loop == on_loop])

    def _accept(self, orders: list[Order]) -> None:
        jobs = []
        for cell, start_by, text, failure in orders:
            fields: dict[str, Any] = marshal.loads(text)
            if not (handler := self._handlers.get(fields["kind"])):
                self._refuse(cell, fields["kind"])
                continue
            job = self._jobs[cell] = RunningJob(fields, self._outbox.report, self._read_inputs)
            job.cell, job.start_by, job.failure, job.handler = cell, start_by, failure, handler
            job.host = self._host
            job.on_loop = handler.is_async or self._hooks.need_loop
            if handler.many:
                job._lists = self._lists
            jobs.append(job)
        with self._lock:
            self._waiting += jobs
            first = [self._waiting.popleft() for _ in range(min(self._free, len(self._waiting)))]
            self._free -= len(first)
        self._hand_over(first)

    def _refuse(self, cell: int, kind: str) -> None:
        """Snooze a job of a kind that has no task here.

        That happens if the poll has named no kinds, or if this child has loaded newer code.
        """
        if kind not in self._unknown_kinds:
            self._unknown_kinds.add(kind)
            log.warning("this worker has no task of kind %s, and snoozes its jobs", kind)
        self._outbox.add(cell, _UNKNOWN_KIND)

    def _hand_over(self, jobs: list[RunningJob]) -> None:
        """Pass jobs that have a slot to the threads or to the loop."""
        for job in jobs:
            if not job.on_loop:
                self._for_threads.put(functools.partial(self._run_from, job))
        if for_loop := [job for job in jobs if job.on_loop]:
            self._loop.call_soon_threadsafe(self._start_tasks, for_loop)

    def _begin(self, job: RunningJob) -> bool:
        """Mark a job as started, if it may start. protocol.py explains the order."""
        self._marks[job.cell] = job.started_at = monotonic()
        is_wanted = not job._stop and (not self._draining or job.failure)
        if is_wanted and monotonic() <= job.start_by:
            return True
        self._marks[job.cell] = 0
        # This job did not get to run, so stop prefetching until jobs prove to be short again.
        self._outbox.mean_time = max(self._outbox.mean_time, UNKNOWN_TIME)
        del self._jobs[job.cell]
        self._outbox.add(job.cell, RELEASED)
        return False

    def _finish(self, job: RunningJob, settlement: bytes | None) -> None:
        """Let the parent know the outcome before the next handler can block this process."""
        now, outbox = monotonic(), self._outbox
        # The mean covers 8 jobs, or more if they are short. So one wait for the GIL counts little.
        weight = min(1 / 8, outbox.mean_time / AHEAD_TIME)
        outbox.mean_time += (now - job.started_at - outbox.mean_time) * weight
        del self._jobs[job.cell]
        if self._max_memory and not self._draining and (used := _memory()) > self._max_memory:
            self._retire(f"it has {used >> 20} MiB of memory")
        # The stop has ended the job's programs, so the handler's outcome cannot be trusted.
        if job.started and job.started.has_lost_some:
            settlement = None
        # A mark tells the parent of a plain completion, so that outcome can wait for the next
        # message. Any other outcome is written to the pipe now.
        if settlement is _COMPLETED and not outbox.reports:
            self._marks[job.cell] = -now
            outbox.add(job.cell, settlement)
        else:
            outbox.send(job.cell, settlement)

    def _pass_slot(self) -> RunningJob | None:
        """Return the next waiting job, which takes over the caller's slot. Or free the slot."""
        with self._lock:
            if self._waiting:
                return self._waiting.popleft()
            self._free += 1
            return None

    def _run_forever(self) -> None:
        while call := self._for_threads.get():
            call()

    def _run_from(self, job: RunningJob | None) -> None:
        """Run a job in this thread, and then the waiting jobs that take over its slot."""
        while job and not job.on_loop:
            if self._begin(job):
                self._finish(job, self._run(job))
            job = self._pass_slot()
        if job:
            self._hand_over([job])

    def _run(self, job: RunningJob) -> bytes | None:
        with self._hooks.in_thread():
            if not job.failure:
                settlement = run(self._hooks, job.handler, job).settlement
                if job.unsent is not None:
                    job.finish_output()
                return settlement
            call_error_hooks(self._hooks, job, _error(job.failure))
            return _COMPLETED

    def _start_tasks(self, jobs: list[RunningJob]) -> None:
        for job in jobs:
            # Without an empty context, a job would see the variables of the job before it.
            task = contextvars.Context().run(self._loop.create_task, self._arun(job))
            self._tasks.add(task)
            task.add_done_callback(self._forget_task)

    def _forget_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            _crash(error)

    async def _arun(self, job: RunningJob) -> None:
        if not self._begin(job):
            pass
        elif job.failure:
            with self._hooks.on_loop():
                await acall_error_hooks(self._hooks, job, _error(job.failure))
            self._finish(job, _COMPLETED)
        else:
            job.task = asyncio.current_task() if job.handler.is_async else None
            with self._hooks.on_loop():
                outcome = await arun(self._hooks, job.handler, job, self._in_thread)
            job.task = None
            if job.unsent is not None:
                with contextlib.suppress(asyncio.CancelledError):  # a stop that came too late
                    await in_wait_thread(job.finish_output)
            self._finish(job, outcome.settlement)
        following = self._pass_slot()
        if following:
            (self._start_tasks if following.on_loop else self._hand_over)([following])

    async def _in_thread(self, call: Callable[[], T]) -> T:
        def run_call() -> T:
            with self._hooks.in_thread():
                return call()

        result: Future[T] = Future()
        context = contextvars.copy_context()
        self._for_threads.put(functools.partial(_fill, result, context, run_call))
        return await asyncio.wrap_future(result)


def _start(target: Callable[[], None]) -> None:
    guarded_thread("child", target, _crash).start()


def _crash(error: BaseException) -> None:
    """End the process after an error in one of the worker's own threads or tasks.

    Without that thread the process would stall. If it exits, the parent replaces it.
    """
    # A Stopped that was meant for a stuck handler can arrive just after that handler has ended. The
    # process is being replaced anyway.
    if isinstance(error, Stopped):
        return
    try:
        log.error("a process of the worker has failed", exc_info=error)
        log_queue.flush()
    finally:
        os._exit(1)


@contextlib.contextmanager
def _optional(action: str, job: RunningJob) -> Iterator[None]:
    """Only log an error in this part of a stop, because a crash would hit the other jobs too."""
    try:
        yield
    except Exception:
        log.exception("cannot %s of job %s", action, job.id)


def _fill(future: Future[T], context: contextvars.Context, call: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(context.run(call))
        except BaseException as error:
            future.set_exception(error)


def _error(failure: Failure) -> BaseException:
    return _ERRORS[failure[0]](failure[1])


def _memory() -> int:
    """Return the resident memory of this process, or without /proc its peak."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError), open("/proc/self/statm", "rb", buffering=0) as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    import resource

    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024
