"""A child process. It runs plain handlers in threads, and async ones on one event loop.

The parent sends ("run", jobs), ("stop", (lease, reason)), ("drain", None) and ("exit", None).
The child sends (reports, outcomes). Its first message is empty, and means that it is ready.
Both sides use marshal, which is quick and carries only plain values.
"""

from __future__ import annotations

import asyncio
import contextlib
import marshal
import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from queue import SimpleQueue
from typing import Any, TypeAlias

from .._app import App
from .._attempt import RELEASED, arun, run
from .._job import MAX_LOG_LINES, Job, Progress, stop
from .target import Target

Reports: TypeAlias = dict[str, tuple[Progress | None, list[str]]]
Outcomes: TypeAlias = list[tuple[str, bytes | None]]

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_PR_SET_PDEATHSIG = 1


def main(pipe: Connection, target: Target, concurrency: int, parent: int) -> None:
    _end_with(parent)
    # A terminal and systemd signal all processes, but only the parent decides. SIG_IGN would be
    # inherited by the programs that handlers start.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    if hasattr(signal, "pthread_sigmask"):
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    if hasattr(sys.stdout, "reconfigure"):  # a child may be killed, and its buffer with it
        sys.stdout.reconfigure(line_buffering=True)
    app = target.load()
    with app._hooks.lifespan():
        asyncio.run(_Child(app, pipe, concurrency).serve())


def _end_with(parent: int) -> None:
    """Let Linux kill this process with its parent, even while a handler holds the GIL."""
    if sys.platform == "linux":
        with contextlib.suppress(ImportError, OSError):
            import ctypes

            ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
        if os.getppid() != parent:
            os._exit(1)


class _Outbox:
    """Collects what handlers report while a message is on its way, and sends it as the next."""

    def __init__(self, pipe: Connection) -> None:
        self._pipe = pipe
        self._lock = threading.Lock()
        self._reports: Reports = {}
        self._outcomes: Outcomes = []
        self._wake: SimpleQueue[None] = SimpleQueue()

    def report(self, lease: str, progress: Progress | None, line: str | None) -> None:
        with self._lock:
            if not self._outcomes and not self._reports:
                self._wake.put(None)
            last, lines = self._reports.get(lease) or (None, [])
            if line is not None:
                lines = [*lines, line][-MAX_LOG_LINES:]
            self._reports[lease] = progress or last, lines

    def add(self, lease: str, settlement: bytes | None) -> None:
        with self._lock:
            if not self._outcomes and not self._reports:
                self._wake.put(None)
            self._outcomes.append((lease, settlement))

    def send_forever(self) -> None:
        with contextlib.suppress(OSError):  # the reader notices that the parent is gone
            while True:
                with self._lock:
                    message = self._reports, self._outcomes
                    self._reports, self._outcomes = {}, []
                self._pipe.send_bytes(marshal.dumps(message))
                self._wake.get()


class _Child:
    def __init__(self, app: App, pipe: Connection, concurrency: int) -> None:
        self._handlers = app._handlers
        self._hooks = app._hooks
        self._read_inputs = app._client.inputs
        self._pipe = pipe
        self._concurrency = concurrency
        self._outbox = _Outbox(pipe)
        self._jobs: dict[str, Job] = {}  # by lease
        self._for_threads: SimpleQueue[Job] = SimpleQueue()
        self._tasks: dict[str, asyncio.Task[None]] = {}  # only the loop uses it
        self._cancellable: set[str] = set()  # the same; async handlers that have started
        self._draining = False

    async def serve(self) -> None:
        self._loop, self._exit = asyncio.get_running_loop(), asyncio.Event()
        threads = [self._outbox.send_forever, self._read_forever]
        if self._hooks.need_loop:  # each job needs a thread, and async hooks may need more
            self._loop.set_default_executor(ThreadPoolExecutor(self._concurrency + 32))
        elif not all(handler.is_async for handler in self._handlers.values()):
            threads = [self._run_forever] * self._concurrency + threads
        async with self._hooks.async_lifespan():
            for target in threads:
                threading.Thread(target=target, daemon=True).start()
            await self._exit.wait()

    def _read_forever(self) -> None:
        while True:
            try:
                verb, argument = marshal.loads(self._pipe.recv_bytes())
            except (EOFError, OSError):
                os._exit(1)  # the parent is gone, and the leases with it
            if verb == "run":
                self._accept(argument)
            elif verb == "stop":
                self._stop(*argument)
            elif verb == "drain":
                self._draining = True
            else:
                self._loop.call_soon_threadsafe(self._exit.set)

    def _accept(self, batch: list[bytes]) -> None:
        for_loop = []
        for text in batch:
            fields: dict[str, Any] = marshal.loads(text)
            job = self._jobs[fields["lease"]] = Job(fields, self._outbox.report, self._read_inputs)
            handler = self._handlers.get(fields["kind"])
            if not handler:  # the poll has named no kinds, or the code has changed since
                failure = b'{"outcome":"failed","error":"the worker has no task of this kind"}'
                self._finish(job, failure)
            elif handler.is_async or self._hooks.need_loop:
                for_loop.append(job)
            else:
                self._for_threads.put(job)
        if for_loop:
            self._loop.call_soon_threadsafe(self._start_tasks, for_loop)

    def _stop(self, lease: str, reason: str) -> None:
        if job := self._jobs.get(lease):
            stop(job, reason)
            self._loop.call_soon_threadsafe(self._cancel, lease)

    def _cancel(self, lease: str) -> None:
        if lease in self._cancellable:
            self._jobs[lease]._knows_stop = True
            self._tasks[lease].cancel()

    def _finish(self, job: Job, settlement: bytes | None) -> None:
        lease = job._fields["lease"]
        del self._jobs[lease]
        self._outbox.add(lease, settlement)

    def _run_forever(self) -> None:
        while True:
            self._run(self._for_threads.get())

    def _run(self, job: Job) -> None:
        if self._draining or job._stop:
            self._finish(job, RELEASED)
        else:
            self._finish(job, run(self._hooks, self._handlers[job.kind], job).settlement)

    def _start_tasks(self, jobs: list[Job]) -> None:
        for job in jobs:
            self._tasks[job._fields["lease"]] = self._loop.create_task(self._arun(job))

    async def _arun(self, job: Job) -> None:
        lease, handler = job._fields["lease"], self._handlers[job.kind]
        settlement: bytes | None = RELEASED
        if not self._draining and not job._stop:
            if handler.is_async:
                self._cancellable.add(lease)
            settlement = (await arun(self._hooks, handler, job)).settlement
        self._cancellable.discard(lease)
        del self._tasks[lease]
        self._finish(job, settlement)
