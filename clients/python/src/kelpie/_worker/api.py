"""The three HTTP calls with which a worker's parent process gets and returns jobs.

`poll` asks a node for jobs, `heartbeat` renews the leases of those jobs, and `settle` reports their
outcomes. Each call tries the nodes in turn, each at most once. If none answers, it raises NoNode,
and loops.py decides when to try again. The calls also record what the worker needs to know of the
nodes' health, such as whether Redis is unavailable.
"""

from __future__ import annotations

import contextlib
import logging
import math
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, TypeVar

from .._codec import encode
from .._digits import parse_records
from .._errors import APIError, DecodeError, Unauthorized
from .._transport import (
    MAX_BODY,
    REDIS_AWAY,
    Answer,
    Interrupt,
    Node,
    NodeFailure,
    Transport,
    pause_after,
    token_refused,
)
from .ledger import MAX_BATCH

T = TypeVar("T")

log = logging.getLogger("kelpie")

_WARN_EVERY = 10  # seconds between two warnings that no node is available
_MAX_OTHER_KINDS = 100
_STUCK_AFTER = 60  # seconds beyond its timeouts after which a call counts as stuck
_LEAVING = {"Kelpie-Leaving": "true"}
_STRING_OR_BRACKET = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')


class NoNode(Exception):
    """No node has accepted the call, but a repeat after `pause` can succeed."""

    def __init__(self, pause: float) -> None:
        super().__init__(pause)
        self.pause = pause


class Polled(NamedTuple):
    jobs: list[Any]
    waiting: str = ""
    """After an empty answer: how many jobs wait nevertheless, and what holds them back."""
    held_by: str = ""


class LeaseAPI:
    """Makes the calls. Each raises NoNode, or an APIError if all nodes refuse it."""

    def __init__(self, transport: Transport, lease: float, slots: int = 0) -> None:
        self._transport = transport
        # tells the nodes the worker's size, which operators can see
        self._poll_headers = {"Kelpie-Slots": str(slots)} if slots else {}
        self._timeout = transport.settings.request_timeout
        self._heartbeat_timeout = min(self._timeout, lease / 3)  # leaves time for other nodes
        self._heartbeat_failed = False
        self._may_wait_at: list[Node] | None = None  # where a poll may wait; None means anywhere
        self._warned_at = -math.inf
        self._other_kinds: set[str] = set()
        self._calls: dict[int, float] = {}  # when each thread began its call to a node
        self.trouble = "no node has answered yet"
        """Why the last call has failed, or empty."""
        self.redis_away_at = -math.inf
        """When a node last said that Redis is unavailable. All leases restart when it is back."""
        self.is_behind_proxy = False
        """Whether the last poll has passed a proxy that names itself."""
        self.is_leaving = False
        """If set, heartbeats tell the nodes that this worker takes no more jobs."""

    def define(self, definitions: str) -> None:
        """Send this result of `definitions_header` with the following polls."""
        self._poll_headers.pop("Kelpie-Definitions", None)
        if definitions:
            self._poll_headers["Kelpie-Definitions"] = definitions

    def poll(self, request: dict[str, Any], wait: float, interrupt: Interrupt) -> Polled:
        """Ask for jobs, and let the node hold the request for up to `wait` seconds.

        Only the node that has answered the last poll may hold it. The machine of another node may
        be dead, and a poll without a wait notices that sooner.
        """

        def send(node: Node) -> Polled:
            if interrupt.event.is_set():
                return Polled([])
            hold, body = wait, dict(request)
            if self._may_wait_at is not None and node not in self._may_wait_at:
                hold, body["wait"] = 0, "0s"
            try:
                answer = node.send(
                    "POST",
                    "/v1/lease",
                    encode(body),
                    self._timeout,
                    wait=hold,
                    headers=self._poll_headers,
                    interrupt=interrupt,
                )
            except NodeFailure:
                if interrupt.event.is_set():
                    return Polled([])
                self._may_wait_at = []
                raise
            self._may_wait_at = [node]
            header = answer.headers.get
            if kinds := header("kelpie-other-kinds"):
                self._name_other_kinds(kinds.split(","))
            self.is_behind_proxy = bool(header("server") or header("via"))
            return Polled(
                parse_jobs(answer), header("kelpie-waiting", ""), header("kelpie-held-by", "")
            )

        return self._round(send)

    def _name_other_kinds(self, kinds: list[str]) -> None:
        """Log once for each kind that its jobs wait without a task in this worker.

        That is not always a mistake: the kind may be misspelt, but may also be another worker's.
        """
        for kind in kinds:
            if kind not in self._other_kinds and len(self._other_kinds) < _MAX_OTHER_KINDS:
                self._other_kinds.add(kind)
                log.info("jobs of kind %s wait, and this worker has no task for them", kind)

    def heartbeat(self, entries: list[bytes]) -> list[str]:
        """Renew leases, and return the status of each, such as "ok", "cancelled" or "lost"."""

        def send(node: Node) -> list[str]:
            # If Redis hangs, a node says so just after the usual time. So wait longer after a
            # failure, or the worker would take all nodes for dead and stop its handlers.
            timeout = self._heartbeat_timeout * (4 / 3 if self._heartbeat_failed else 1)
            headers = _LEAVING if self.is_leaving else None
            try:
                statuses = _statuses(node, "/v1/lease/heartbeat", entries, timeout, headers)
            except NodeFailure:
                self._heartbeat_failed = True
                raise
            self._heartbeat_failed = False
            return statuses

        return self._round(send)

    def settle(self, entries: list[bytes], call: str = "") -> list[str]:
        """Report outcomes, and return the status of each.

        If the entries failed together in one call of a task with `many`, `call` is the id of that
        call. The node then counts them as one failure.
        """
        path, headers = "/v1/lease/settle", {"Kelpie-Call": call} if call else None
        return self._round(lambda node: _statuses(node, path, entries, self._timeout, headers))

    def is_stuck(self, now: float) -> bool:
        """Whether a thread hangs in a call in spite of its time-outs, as in a write to the log."""
        began = min(self._calls.copy().values(), default=now)
        return now - began > 4 * self._timeout + _STUCK_AFTER

    def _round(self, send: Callable[[Node], T]) -> T:
        try:
            return self._try_each(send)
        finally:
            self._calls.pop(threading.get_ident(), None)

    def _try_each(self, send: Callable[[Node], T]) -> T:
        failures: list[NodeFailure | APIError] = []
        refusals: dict[str, Unauthorized] = {}
        began = time.monotonic()
        for node in self._transport.round():
            self._calls[threading.get_ident()] = time.monotonic()
            try:
                result = send(node)
            except Unauthorized as error:  # another node may know the token
                refusals[node.address] = error
                failures.append(token_refused({node.address: error}))
            except APIError as error:
                failures.append(error)
            except NodeFailure as failure:
                failures.append(failure)
                if failure.problem in REDIS_AWAY:
                    self.redis_away_at = time.monotonic()
            else:
                self.trouble = ""
                if self._warned_at > -math.inf:
                    self._warned_at = -math.inf
                    log.info("%s answers", node.address)
                return result
        if all(isinstance(failure, APIError) for failure in failures):
            last = failures[-1]
            raise token_refused(refusals) if isinstance(last, Unauthorized) else last
        self.trouble = "no node is available"
        if time.monotonic() - self._warned_at > _WARN_EVERY:
            self._warned_at = time.monotonic()
            log.warning("no node is available, trying on: %s", "; ".join(map(str, failures)))
        pause = max(began + pause_after(failures) - time.monotonic(), 0)
        raise NoNode(pause)


def _statuses(
    node: Node,
    path: str,
    entries: list[bytes],
    timeout: float,
    headers: dict[str, str] | None = None,
) -> list[str]:
    answer = node.send("POST", path, b"[%b]" % b",".join(entries), timeout, headers=headers)
    statuses = answer.json(list)
    if len(statuses) != len(entries):
        raise answer.unexpected()
    return [status["status"] for status in statuses]


def batches(entries: Iterable[tuple[T, bytes]]) -> Iterator[list[tuple[T, bytes]]]:
    """Split entries into requests that stay within a node's limits of count and size."""
    batch: list[tuple[T, bytes]] = []
    size = 1
    for entry in entries:
        if batch and (len(batch) == MAX_BATCH or size + len(entry[1]) + 1 > MAX_BODY):
            yield batch
            batch, size = [], 1
        batch.append(entry)
        size += len(entry[1]) + 1
    if batch:
        yield batch


def parse_jobs(answer: Answer) -> list[Any]:
    """Parse the answer to a poll, so that a payload that Python cannot read spoils only its job.

    If the whole answer cannot be parsed, as with very deep nesting, it is split into jobs by
    counting brackets. The bad job loses its payload, and later fails because of that.
    """
    with contextlib.suppress(DecodeError):
        return answer.records(list)
    jobs, depth, start, payload_at = [], 0, 0, 0
    for token in _STRING_OR_BRACKET.finditer(answer.body):
        if token[0] in (b"[", b"{"):
            depth += 1
            start = token.start() if depth == 2 else start
        elif token[0] in (b"]", b"}"):
            depth -= 1
            if depth == 1:
                jobs.append(_parse_job(answer, start, payload_at, token.end()))
        elif depth == 2 and token[0] == b'"payload"' and answer.body[token.end()] == ord(":"):
            payload_at = token.start()
    if depth:
        raise answer.unexpected()
    return jobs


def _parse_job(answer: Answer, start: int, payload_at: int, end: int) -> Any:
    without_payload = answer.body[start:payload_at] + b'"payload_base64":"unreadable"}'
    for text in answer.body[start:end], without_payload:  # a node writes the payload last
        try:
            return parse_records(text)
        except (ValueError, RecursionError):
            continue
    raise answer.unexpected()
