"""The leases and slots of a worker. It does no I/O, and its callers pass the time."""

from __future__ import annotations

import logging
import marshal
import math
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Protocol

from .._attempt import RELEASED
from .._codec import encode
from .._job import MAX_LOG_LINES, Progress
from .child import Outcomes, Reports

log = logging.getLogger("kelpie")

MAX_BATCH = 100  # jobs of a poll, and entries of a heartbeat or a settlement
_MAX_UNSETTLED = 3 * MAX_BATCH  # with so many outcomes that no node has accepted, polls pause
_FAILED = b'{"outcome":"failed"'
_REPEAT = b'{"outcome":"dead","error":"may run only once, and a worker had it before"}'


class Child(Protocol):
    def send(self, verb: str, argument: object = None) -> None: ...


class Lease:
    __slots__ = (
        "child",
        "has_log",
        "is_limited",
        "job",
        "key",
        "log",
        "lost",
        "name",
        "once",
        "progress",
        "renewed_at",
        "settlement",
        "stop_reason",
        "stopped_at",
    )

    def __init__(self, job: dict[str, Any], now: float) -> None:
        self.name: str = job["lease"]
        self.key: tuple[str, str] = job["queue"], job["id"]
        self.once: bool = job["max_attempts"] == 1
        self.is_limited: bool = "limited" in job  # to one attempt, and its node does not know
        try:
            self.job = marshal.dumps(job)  # until a child gets it
        except ValueError:  # the payload is nested too deeply
            del job["payload"]
            self.job = marshal.dumps({**job, "payload_base64": "unreadable"})
        self.renewed_at = now
        self.child: Child | None = None  # while it runs
        self.settlement: bytes | None = None  # when it has ended
        self.lost = False
        self.stop_reason = ""
        self.stopped_at = math.inf
        self.progress: Progress | None = None  # not sent yet, like log
        self.log: list[str] | None = None
        self.has_log = False


@dataclass
class _Slots:
    leases: set[Lease] = field(default_factory=set)
    is_ready: bool = False
    is_retired: bool = False  # it gets no more jobs, and ends after those that it has


class Ledger:
    """All methods are safe for concurrent use."""

    def __init__(self, concurrency: int, processes: int) -> None:
        self._concurrency = concurrency
        self._capacity = concurrency * processes
        self._lock = threading.Lock()
        self._room = threading.Condition(self._lock)
        self._has_ended = threading.Condition(self._lock)
        self._children: dict[Child, _Slots] = {}
        self._leases: dict[str, Lease] = {}  # in all states
        self._waiting: list[Lease] = []
        self._running: dict[tuple[str, str], Lease] = {}
        self._ended: list[Lease] = []  # and not in a call
        self._suspects: set[Lease] = set()
        self._draining = False
        self._closed = False
        self.was_ready = False  # a child has been ready

    def is_empty(self) -> bool:
        return not self._leases

    def has_running(self) -> bool:
        return bool(self._running)

    def has_suspect(self) -> bool:
        return bool(self._suspects)

    def await_room(self) -> int:
        """Wait until slots are free, and return their number. Return 0 if the worker drains."""
        with self._lock:
            while not self._draining:
                unsettled = len(self._leases) - len(self._running) - len(self._waiting)
                free = self._free(self._usable()) - len(self._waiting)
                if free > 0 and unsettled < _MAX_UNSETTLED:
                    return free
                self._room.wait()
            return 0

    def add(self, jobs: list[dict[str, Any]], now: float) -> None:
        """Take the answer of a poll."""
        leases = [Lease(job, now) for job in jobs]
        with self._lock:
            waiting = {lease.key: lease for lease in self._waiting}
            for lease, job in zip(leases, jobs, strict=True):
                self._leases[lease.name] = lease
                if job.get("suspect"):
                    self._suspects.add(lease)
                for older in waiting.get(lease.key), self._running.get(lease.key):
                    if older:
                        self._lose(older, now)
                if lease.is_limited and job["attempt"] > 1:
                    self._end(lease, _REPEAT)
                elif self._draining:
                    self._end(lease, RELEASED)
                else:
                    self._waiting.append(lease)
            self._dispatch()

    def receive(self, child: Child, reports: Reports, outcomes: Outcomes) -> None:
        """Take a message of a child."""
        with self._lock:
            slots = self._children.get(child)
            if not slots:
                return
            slots.is_ready = self.was_ready = True
            for name, (progress, lines) in reports.items():
                if lease := self._leases.get(name):
                    lease.progress = progress or lease.progress
                    if lines:
                        lease.log = [*(lease.log or ()), *lines][-MAX_LOG_LINES:]
                        lease.has_log = True
            for name, settlement in outcomes:
                lease = self._leases[name]
                slots.leases.remove(lease)
                del self._running[lease.key]
                self._end(lease, settlement or _interrupted(lease))
            self._dispatch()
            self._room.notify()

    def alive(self) -> list[Lease]:
        """Return the leases that need heartbeats."""
        with self._lock:
            return [lease for lease in self._leases.values() if not lease.lost]

    def heartbeat_of(self, lease: Lease) -> dict[str, Any]:
        """Return a heartbeat with the reports that no node has yet."""
        beat: dict[str, Any] = {"lease": lease.name}
        with self._lock:
            if lease.progress:
                beat["progress"] = lease.progress
            if lease.log:
                beat["log"] = lease.log
            lease.progress = lease.log = None
        return beat

    def put_back(self, lease: Lease, beat: dict[str, Any]) -> None:
        """Keep the reports of a heartbeat that has failed."""
        with self._lock:
            lease.progress = lease.progress or beat.get("progress")
            lease.log = [*beat.get("log", ()), *(lease.log or ())][-MAX_LOG_LINES:]

    def renew(self, statuses: Iterable[tuple[Lease, str]], sent_at: float, now: float) -> None:
        """Take the answer to a heartbeat."""
        with self._lock:
            for lease, status in statuses:
                lease.renewed_at = sent_at
                if status == "lost":
                    self._lose(lease, now)
                elif status == "cancelled":
                    self._stop(lease, "the job was cancelled", now)

    def await_ended(self) -> list[Lease]:
        """Wait for leases to settle, and take them. Return none after `close`."""
        with self._lock:
            while not self._ended and not self._closed:
                self._has_ended.wait()
            return [] if self._closed else self._take_ended()

    def take_ended(self) -> list[Lease]:
        with self._lock:
            return self._take_ended()

    def unsettled(self, leases: Iterable[Lease]) -> list[Lease]:
        return [lease for lease in leases if lease.name in self._leases]

    def forget(self, leases: Iterable[Lease]) -> None:
        """Drop leases that are settled."""
        with self._lock:
            for lease in leases:
                self._forget(lease)
            self._room.notify()

    def stop_renewed_before(self, limit: float, reason: str, now: float) -> None:
        with self._lock:
            for lease in [*self._waiting, *self._running.values()]:
                if lease.renewed_at < limit:
                    self._stop(lease, reason, now)

    def drain(self) -> None:
        """Start no more jobs, and release those that have not started."""
        with self._lock:
            self._draining = True
            for lease in self._waiting:
                self._end(lease, RELEASED)
            self._waiting = []
            for child in self._children:
                child.send("drain")
            self._room.notify()

    def close(self) -> None:
        with self._lock:
            self._closed = True
            self._has_ended.notify()

    def add_child(self, child: Child) -> None:
        with self._lock:
            self._children[child] = _Slots()

    def count_active_children(self) -> int:
        with self._lock:
            return sum(not slots.is_retired for slots in self._children.values())

    def is_ready(self, child: Child) -> bool:
        return self._children[child].is_ready

    def is_idle(self, child: Child) -> bool:
        """Whether the child is ready and runs nothing."""
        with self._lock:
            return self._children[child].is_ready and not self._children[child].leases

    def retire_stuck(self, limit: float) -> list[Child]:
        """Retire each child with a handler that was stopped before `limit`.

        Return the retired children that have no other handlers left.
        """
        drained = []
        with self._lock:
            for child, slots in self._children.items():
                stuck = [lease for lease in slots.leases if lease.stopped_at < limit]
                if stuck and not slots.is_retired:
                    slots.is_retired = True
                    log.error("job %s ignores its stop: replacing its process", stuck[0].key[1])
                if slots.is_retired and len(stuck) == len(slots.leases):
                    drained.append(child)
        return drained

    def remove_child(self, child: Child, *, crashed: bool) -> None:
        with self._lock:
            for lease in self._children.pop(child).leases:
                del self._running[lease.key]
                lease.lost |= crashed
                self._end(lease, _interrupted(lease))
            self._dispatch()
            self._room.notify()

    # The callers of the following methods hold the lock.

    def _usable(self) -> list[tuple[Child, set[Lease]]]:
        return [(c, s.leases) for c, s in self._children.items() if s.is_ready and not s.is_retired]

    def _free(self, usable: list[tuple[Child, set[Lease]]]) -> int:
        """The jobs of a retired child count too, although its replacement runs."""
        free = sum(self._concurrency - len(leases) for _, leases in usable)
        return min(free, self._capacity - len(self._running))

    def _dispatch(self) -> None:
        if not self._waiting:
            return
        usable = self._usable()
        free, waiting, self._waiting = self._free(usable), self._waiting, []
        batches: dict[Child, list[bytes]] = {child: [] for child, _ in usable}
        for lease in waiting:
            if free <= 0 or lease.key in self._running:  # an older attempt must end first
                self._waiting.append(lease)
                continue
            child, leases = usable[0] if len(usable) == 1 else min(usable, key=lambda u: len(u[1]))
            leases.add(lease)
            batches[child].append(lease.job)
            lease.child, lease.job, self._running[lease.key] = child, b"", lease
            free -= 1
        for child, batch in batches.items():
            if batch:
                child.send("run", batch)

    def _lose(self, lease: Lease, now: float) -> None:
        if lease.settlement is None and not lease.lost:
            lease.lost = True
            self._stop(lease, "the job has timed out, or its lease is lost", now)

    def _stop(self, lease: Lease, reason: str, now: float) -> None:
        if lease.settlement is not None or lease.stop_reason:
            return
        log.warning("stopping job %s: %s", lease.key[1], reason)
        lease.stop_reason, lease.stopped_at = reason, now
        if lease.child:
            lease.child.send("stop", (lease.name, reason))
        else:
            self._waiting.remove(lease)
            self._end(lease, RELEASED)
            self._room.notify()

    def _end(self, lease: Lease, settlement: bytes) -> None:
        if lease.is_limited and settlement.startswith(_FAILED):
            settlement = b'{"outcome":"dead"' + settlement.removeprefix(_FAILED)
        lease.child, lease.settlement = None, settlement
        if lease.lost:
            self._forget(lease)
            return
        if not self._ended:
            self._has_ended.notify()
        self._ended.append(lease)

    def _forget(self, lease: Lease) -> None:
        del self._leases[lease.name]
        self._suspects.discard(lease)

    def _take_ended(self) -> list[Lease]:
        ended, self._ended = self._ended, []
        return ended


def _interrupted(lease: Lease) -> bytes:
    """A job that has started and may run only once must not return to its queue."""
    if not lease.once:
        return RELEASED
    return encode({"outcome": "failed", "error": f"may run only once, and {lease.stop_reason}"})
