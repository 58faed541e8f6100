"""The three threads of a worker's parent process that talk to the nodes.

One thread polls for jobs whenever the ledger has room. One sends heartbeats, which renew the leases
and carry the jobs' progress and log lines. One *settles* ended jobs, which means that it reports
their outcomes. They are separate so that a poll that waits for jobs delays neither heartbeats nor
outcomes. If no node answers, each thread keeps trying, and no outcome is dropped.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from json.encoder import encode_basestring_ascii
from typing import Any

from .._attempt import RELEASED, STOPPED
from .._codec import encode
from .._errors import APIError, BadInput, TooLarge
from .._request import duration_text
from .._transport import Interrupt
from .api import LeaseAPI, NoNode, Polled, batches
from .burst import Burst
from .definitions import CallSizes
from .lease import FAILED, Lease
from .ledger import Ledger, Room
from .threads import guarded_thread

log = logging.getLogger("kelpie")

_LINGER = 0.01  # seconds that outcomes may wait for others while the queue has a backlog
_BURST_PAUSE = 0.05
_MAX_WAIT = 5  # seconds that a node may hold a poll; a stopping worker may have to wait for it
_HANG_UP_AFTER = 0.25
_FREE_SLOT_EVERY = 0.05
_RELEASES = (RELEASED, STOPPED)


class Loops:
    """Runs the three threads.

    `on_done` gets None when a burst is over, or else the error that must end the worker.
    `is_watched` means that systemd or a health check asks whether the worker is ready. Polls then
    do not wait for jobs until a node has answered, so that readiness is known at once.
    """

    def __init__(
        self,
        api: LeaseAPI,
        ledger: Ledger,
        request: dict[str, Any],
        *,
        lease: float,
        heartbeat: float,
        burst: bool,
        on_done: Callable[[BaseException | None], None],
        call_sizes: CallSizes | None = None,
        ahead: bool = False,
        is_watched: bool = False,
    ) -> None:
        self._api = api
        self._ledger = ledger
        self._request = {**request, "lease": duration_text(lease), "durable": True}
        self._call_sizes = call_sizes or CallSizes({})
        self.wait = 0 if burst else min(max(lease / 2, 1), _MAX_WAIT)
        self._interval = heartbeat
        self._burst = Burst() if burst else None
        self._ahead = ahead
        self._is_watched = is_watched
        self._on_done = on_done
        self._interrupt = Interrupt()
        self._closed = threading.Event()
        self._skip_pause = threading.Event()  # ends the pause between two heartbeats
        self._logs_in_flight = threading.Lock()  # a settlement must not overtake the log
        self._has_backlog = False

    def start(self) -> None:
        self._poller = self._thread(self._poll_forever)
        self._thread(self._heartbeat_forever)
        self._thread(self._settle_forever)

    def stop_polling(self) -> None:
        """Send no new poll. The open poll still gets its answer, so that its jobs are released.

        A node answers a poll at once if the worker closes the sending side of the connection. But a
        proxy may take that for an abort, and drop an answer that contains jobs. So the worker does
        it only on a direct connection, and only if no answer has come for 250 ms.
        """
        self._interrupt.event.set()
        if not self._api.is_behind_proxy:
            hang_up = threading.Timer(_HANG_UP_AFTER, self._interrupt.set)
            hang_up.daemon = True
            hang_up.start()

    def announce_stop(self) -> None:
        """Tell the nodes that the worker is leaving, in a heartbeat now and in all later ones."""
        self._api.is_leaving = True
        self._skip_pause.set()

    def is_polling(self) -> bool:
        return self._poller.is_alive()

    def close(self) -> None:
        self._interrupt.set()
        self._closed.set()
        self._skip_pause.set()
        self._ledger.close()

    def _thread(self, loop: Callable[[], None]) -> threading.Thread:
        thread = guarded_thread(loop.__name__.lstrip("_"), loop, self._on_done)
        thread.start()
        return thread

    def _poll_forever(self) -> None:
        stopped, ahead, only_ahead, asked_free_at = self._interrupt.event, False, False, 0.0
        while (room := self._ledger.await_room(ahead, only_ahead)) and not stopped.is_set():
            was_empty = self._burst and self._ledger.is_empty()
            began = time.monotonic()
            try:
                polled = self._poll(room)
            except NoNode as failure:
                stopped.wait(failure.pause)
                continue
            jobs, now = polled.jobs, time.monotonic()
            if len(jobs) == room.free + room.ahead:
                self._ledger.reach.note_poll(now - began)
            self._has_backlog = len(jobs) >= max(room.free, 1)
            if polled.held_by == "limit":
                self._call_sizes.check_limit(self._ledger.alive)
            if jobs:
                self._ledger.add(jobs, now, room.free)
                ahead = self._ahead
            # A poll without a free slot pays off only while the nodes let the worker prefetch. Some
            # queues never allow that, so they need a poll with a free slot now and then.
            asked_free_at = now if room.free else asked_free_at
            is_fair = len(self._request["queues"]) == 1 or now - asked_free_at < _FREE_SLOT_EVERY
            only_ahead = len(jobs) > room.free and is_fair
            if self._burst:
                self._burst.note(jobs)
                # Unless the worker was empty, a handler may have enqueued a job meanwhile.
                if not jobs and was_empty and self._burst.is_over(polled, now):
                    self._on_done(None)
                    return
                stopped.wait(_BURST_PAUSE if room.free and not jobs else 0)

    def _poll(self, room: Room) -> Polled:
        request = {**self._request, "max": room.free + room.ahead}
        wait = self.wait if room.free and not (self._is_watched and self._api.trouble) else 0
        if room.ahead:
            request["ahead"] = room.ahead
        if self._ledger.has_suspect():
            # A short wait, so that the next suspect can come soon after this one has ended.
            request["suspects"], wait = False, min(wait, 1)
        request["wait"] = duration_text(wait)
        return self._api.poll(request, wait, self._interrupt)

    def _heartbeat_forever(self) -> None:
        began = time.monotonic()
        while True:
            # Always pause a little, so that a settlement can take the lock between slow heartbeats.
            if self._skip_pause.wait(max(began + self._interval - time.monotonic(), _LINGER)):
                self._skip_pause.clear()
            if self._closed.is_set():
                return
            began = time.monotonic()
            with self._logs_in_flight:
                self._send_heartbeats(self._ledger.alive())

    def _send_heartbeats(self, leases: list[Lease]) -> None:
        beats = {lease: self._ledger.heartbeat_of(lease) for lease in leases}
        for batch in batches((lease, encode(beat)) for lease, beat in beats.items()):
            sent_at = time.monotonic()
            try:
                statuses = self._api.heartbeat([text for _, text in batch])
            except NoNode:
                for lease, _ in batch:
                    self._ledger.put_back(lease, beats[lease])
            except (BadInput, TooLarge) as error:  # the next heartbeat lacks these reports
                log.warning("the nodes refuse a heartbeat: %s", error)
            except APIError as error:
                self._on_done(error)
            else:
                answers = zip((lease for lease, _ in batch), statuses, strict=True)
                self._ledger.renew(answers, sent_at, time.monotonic())

    def _settle_forever(self) -> None:
        # `left` holds the outcomes that no node has accepted. They are sent again in the next
        # round.
        left: list[Lease] = []
        while not self._closed.is_set():
            linger = _LINGER if self._has_backlog else 0
            ended = left + self._ledger.take_ended() if left else self._ledger.await_ended(linger)
            # On a Redis Cluster, one queue can be unavailable. It must not hold up the others.
            by_queue: dict[str, list[Lease]] = {}
            for lease in ended:
                by_queue.setdefault(lease.queue, []).append(lease)
            left, pause = [], 0.0
            for leases in by_queue.values():
                try:
                    self._settle_queue(leases)
                except NoNode as failure:
                    left += self._ledger.unsettled(leases)
                    pause = failure.pause
            if left:
                self._closed.wait(pause)

    def _settle_queue(self, leases: list[Lease]) -> None:
        """Report the outcomes of one queue, after the last log lines of their jobs."""
        if any(lease.has_log for lease in leases):
            with self._logs_in_flight:
                self._send_heartbeats([lease for lease in leases if lease.log])
        # A node puts released jobs in front of the jobs that earlier calls have released. So the
        # newest jobs are sent first, which keeps the order of the queue.
        released = [lease for lease in reversed(leases) if lease.settlement in _RELEASES]
        leases = [lease for lease in leases if lease.settlement not in _RELEASES] + released
        by_call: dict[str, list[Lease]] = {}
        for lease in leases:
            by_call.setdefault(_failed_call(lease) if lease.call else "", []).append(lease)
        for together in by_call.values():
            for batch in batches((lease, _entry(lease)) for lease in together):
                self._settle(batch)

    def _settle(self, batch: list[tuple[Lease, bytes]], *, is_last_try: bool = False) -> None:
        """Send one batch of outcomes.

        If the nodes refuse it, halve it until the bad outcome is alone, so that the other outcomes
        arrive. Then report that job as dead.
        """
        try:
            statuses = self._api.settle([text for _, text in batch], _failed_call(batch[0][0]))
        except (BadInput, TooLarge) as error:  # one entry spoils a call, or a proxy has a limit
            if len(batch) > 1:
                self._settle(batch[: len(batch) // 2])
                self._settle(batch[len(batch) // 2 :])
                return
            lease = batch[0][0]
            log.error("the nodes refuse the outcome of job %s: %s", lease.id, error)
            if not is_last_try:
                lease.settlement = encode({"outcome": "dead", "error": f"refused: {error}"})
                self._settle([(lease, _entry(lease))], is_last_try=True)
                return
        except APIError as error:
            self._on_done(error)
        else:
            for (lease, _), status in zip(batch, statuses, strict=True):
                if status == "lost":
                    log.info("job %s was settled before, or its lease is lost", lease.id)
        self._ledger.forget(lease for lease, _ in batch)


def _failed_call(lease: Lease) -> str:
    """Return the id of the call of several jobs in which the lease has failed, if there is one."""
    assert lease.settlement
    return lease.call.id if lease.call and lease.settlement.startswith(FAILED) else ""


def _entry(lease: Lease) -> bytes:
    assert lease.settlement
    return b'{"lease":%b,%b' % (encode_basestring_ascii(lease.name).encode(), lease.settlement[1:])
