"""Lets concurrent calls of `enqueue` share one HTTP request.

Suppose that 100 threads or asyncio tasks enqueue a job at the same moment. The first two send their
own requests, so a lone caller never waits for others. The other 98 wait in a line for their queue.
A sender thread takes all calls that are in the line, and sends them as one request, with the
idempotency key of each job.

That request is only the first try of each job. If it does not store a job, the caller goes on alone
with the same key, so retries and errors are the same as without sharing. The exception is the
answer 429 (too many requests). Then the jobs stay together for the next try, because more requests
would make the overload worse.
"""

from __future__ import annotations

import os
import threading
import time
from collections import deque
from concurrent.futures import Future
from typing import Any, NamedTuple, TypeAlias

from ._codec import encode
from ._errors import APIError
from ._request import Request, text_of
from ._threads import start_sender
from ._transport import BATCH_BYTES, BATCH_JOBS, Node, NodeFailure, Transport, pause_after

Try: TypeAlias = dict[str, Any] | list[NodeFailure]
"""The stored job, or else the failures with which its caller goes on."""
_Line: TypeAlias = tuple[str, str | None]  # a queue, and the traceparent of the request

_ALONE = 2  # up to this many concurrent callers send their own requests
_MAX_SHARED = 64 << 10  # bytes; a larger job is sent alone, because it would delay the others


class _Call(NamedTuple):
    text: bytes
    future: Future[Try]
    deadline: float


class Sharing:
    """The enqueues of one process. A lone caller takes no lock and needs no thread."""

    def __init__(self, transport: Transport) -> None:
        self.pid = os.getpid()
        self._transport = transport
        self._callers: set[object] = set()  # the calls of enqueue that are under way
        self._joining: set[int] = set()  # threads that may hold the lock
        # kept to notice when gevent or eventlet replaces threading.Lock
        self._new_lock = threading.Lock
        self._lock = threading.Lock()
        self._lines: dict[_Line, deque[_Call]] = {}  # each line has a sender thread

    def enter(
        self, caller: object, job: Request[Any], key: str, deadline: float
    ) -> Future[Try] | None:
        """Put a job in line, and return a future for its first try. None means: send it alone.

        Cancelling the future withdraws a job that is not sent yet. Always call `leave` afterwards.
        """
        self._callers.add(caller)
        if len(self._callers) <= _ALONE or len(job.body) > _MAX_SHARED:
            return None
        if threading.Lock is not self._new_lock:  # our lock would block all green threads
            return None
        if b'"wait_replicas":' in job.body:
            return None
        if (thread := threading.get_ident()) in self._joining:  # a signal handler enqueues
            return None
        # Strip the key, because a repeat sends it in a header, which loses surrounding spaces.
        text = b'%b,"idempotency_key":%b}\n' % (text_of(job)[:-1], encode(key.strip()))
        call = _Call(text, Future(), deadline)
        try:
            self._joining.add(thread)
            return call.future if self._join((job.queue, job.traceparent), call) else None
        finally:
            self._joining.discard(thread)

    def leave(self, caller: object) -> None:
        self._callers.discard(caller)

    def _join(self, line: _Line, call: _Call) -> bool:
        with self._lock:
            if (waiting := self._lines.get(line)) is None:
                # In this order, an exception from a signal leaves no line without a sender.
                if not start_sender(self._send_next, line, waiting := deque[_Call]()):
                    return False
                self._lines[line] = waiting
            waiting.append(call)
        return True

    def _send_next(self, line: _Line, waiting: deque[_Call]) -> None:
        """Send one request for a line, answer its callers, and start a sender for the rest."""
        with self._lock:
            calls = _take(waiting)
        try:
            tries, is_healthy = self._send(calls, line[1]) if calls else ([], True)
        except BaseException as error:  # each caller needs an answer
            tries, is_healthy = [[NodeFailure(repr(error), applied=True)] for _ in calls], False
        again, now = [], time.monotonic()
        for call, one in zip(calls, tries, strict=True):
            if _is_throttled(one) and now < call.deadline:
                again.append(call)
            else:
                call.future.set_result(one)
        if again and isinstance(failures := tries[0], list):
            time.sleep(min(pause_after(failures), again[0].deadline - now))
        with self._lock:
            waiting.extendleft(reversed(again))
            if waiting and is_healthy and start_sender(self._send_next, line, waiting):
                return
            if self._lines.get(line) is waiting:
                del self._lines[line]
            # The node has failed, or no thread can start. Let the remaining callers go on alone, so
            # that they do not wait here through one timeout after another.
            while waiting:
                for call in _take(waiting):
                    call.future.set_result([])

    def _send(self, calls: list[_Call], traceparent: str | None) -> tuple[list[Try], bool]:
        """Return the try of each call, and whether the node has answered."""
        for node in self._transport.round():  # each node has its own rate limit
            tries, is_healthy = self._send_to(node, calls, traceparent)
            if not _is_throttled(tries[0]):
                return tries, is_healthy
        return tries, True

    def _send_to(
        self, node: Node, calls: list[_Call], traceparent: str | None
    ) -> tuple[list[Try], bool]:
        timeout = self._transport.settings.request_timeout
        headers = {"Accept": "application/jsonl", "Content-Type": "application/jsonl"}
        if traceparent:
            headers["traceparent"] = traceparent
        body = b"".join(call.text for call in calls)
        try:
            lines = node.send("POST", "/v1/jobs", body, timeout, headers=headers).lines()
            totals = lines.pop() if lines else {}
            if "stored" not in totals or (len(lines) != len(calls) and "error" not in totals):
                raise NodeFailure(f"{node.address}: the answer was cut", applied=True)
        except NodeFailure as failure:
            self._transport.leave(node)
            return [[failure] for _ in calls], False
        except APIError:  # no job was stored
            return [[] for _ in calls], True
        tries = [_try_of(node, line) for line in lines[: len(calls)]]
        return tries + [[] for _ in calls[len(lines) :]], True  # the node has not read the rest


def _take(waiting: deque[_Call]) -> list[_Call]:
    """Take as many calls from the line as fit into one request, and drop the cancelled calls."""
    calls: list[_Call] = []
    size = 0
    while waiting and len(calls) < BATCH_JOBS and size < BATCH_BYTES - _MAX_SHARED:
        call = waiting.popleft()
        if call.future.running() or call.future.set_running_or_notify_cancel():
            calls.append(call)
            size += len(call.text)
    return calls


def _is_throttled(one: Try) -> bool:
    return isinstance(one, list) and any(failure.status == 429 for failure in one)


def _try_of(node: Node, line: dict[str, Any]) -> Try:
    """Read the answer for one job. An empty list means that the job was certainly not stored."""
    if "error" not in line:
        return line
    status = line.get("status", 500)
    if status < 500 or status == 503:
        return []
    return [NodeFailure(f"{node.address}: {line['error']}", applied=True)]
