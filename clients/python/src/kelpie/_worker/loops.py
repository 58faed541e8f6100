"""The three threads that talk to the nodes: polls, heartbeats and settlements."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from json.encoder import encode_basestring_ascii
from typing import Any

from .._attempt import without_hold
from .._codec import encode
from .._errors import APIError, BadInput, TooLarge
from .._request import duration_text
from .._transport import Interrupt
from .api import LeaseAPI, NoNode, batches
from .definitions import Definitions
from .ledger import MAX_BATCH, Lease, Ledger

log = logging.getLogger("kelpie")

_LINGER = 0.01  # how long outcomes may wait for others while the queue has a backlog
_BURST_PAUSE = 0.05


class Loops:
    """`on_done` gets None when a burst is over, or the error that must end the worker."""

    def __init__(
        self,
        api: LeaseAPI,
        ledger: Ledger,
        request: dict[str, Any],
        *,
        lease: float,
        heartbeat: float,
        burst: bool,
        on_done: Callable[[Exception | None], None],
        definitions: Definitions | None = None,
    ) -> None:
        self._api = api
        self._ledger = ledger
        self._request = {**request, "lease": duration_text(lease), "durable": True}
        self._definitions = definitions or Definitions({})
        self._wait = 0 if burst else min(max(lease / 2, 1), 20)
        self._interval = heartbeat
        self._burst = burst
        self._on_done = on_done
        self._interrupt = Interrupt()
        self._closed = threading.Event()
        self._logs_in_flight = threading.Lock()  # a settlement must not overtake the log
        self._has_backlog = False

    def start(self) -> None:
        self._poller = self._thread(self._poll_forever)
        self._thread(self._heartbeat_forever)
        self._thread(self._settle_forever)

    def stop_polling(self) -> None:
        self._interrupt.set()

    def is_polling(self) -> bool:
        return self._poller.is_alive()

    def close(self) -> None:
        self._interrupt.set()
        self._closed.set()
        self._ledger.close()

    def _thread(self, loop: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                loop()
            except Exception as error:
                self._on_done(error)

        thread = threading.Thread(target=run, name=f"kelpie{loop.__name__}", daemon=True)
        thread.start()
        return thread

    def _poll_forever(self) -> None:
        stopped = self._interrupt.event
        while (room := self._ledger.await_room()) and not stopped.is_set():
            request, wait = {**self._request, "max": min(room, MAX_BATCH)}, self._wait
            if self._ledger.has_suspect():
                # A short wait, so that the next suspect can come soon after this one has ended.
                request["suspects"], wait = False, min(wait, 1)
            request["wait"] = duration_text(wait)
            was_empty = self._ledger.is_empty()
            try:
                jobs = self._api.poll(request, wait, self._interrupt)
            except NoNode as failure:
                stopped.wait(failure.pause)
                continue
            self._has_backlog = len(jobs) == request["max"]
            for job in jobs:
                self._definitions.apply(job)
            if jobs:
                self._ledger.add(jobs, time.monotonic())
            elif self._burst and was_empty:  # else a handler may have enqueued a job meanwhile
                self._on_done(None)
                return
            elif self._burst:
                stopped.wait(_BURST_PAUSE)

    def _heartbeat_forever(self) -> None:
        began = time.monotonic()
        # The least pause lets a settlement take the lock between slow heartbeats.
        while not self._closed.wait(max(began + self._interval - time.monotonic(), _LINGER)):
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
        left: list[Lease] = []
        while not self._closed.is_set():
            ended = left + self._ledger.take_ended() if left else self._ledger.await_ended()
            if self._has_backlog and len(ended) < MAX_BATCH:
                time.sleep(_LINGER)
                ended += self._ledger.take_ended()
            # On a Redis Cluster one queue can be away. It must not hold up the others.
            by_queue: dict[str, list[Lease]] = {}
            for lease in ended:
                by_queue.setdefault(lease.key[0], []).append(lease)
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
        if any(lease.has_log for lease in leases):
            with self._logs_in_flight:
                self._send_heartbeats([lease for lease in leases if lease.log])
        for batch in batches((lease, _entry(lease)) for lease in leases):
            self._settle(batch)

    def _settle(self, batch: list[tuple[Lease, bytes]], *, is_last_try: bool = False) -> None:
        try:
            statuses = self._api.settle([text for _, text in batch])
        except (BadInput, TooLarge) as error:  # one entry spoils a call, or a proxy has a limit
            if len(batch) > 1:
                self._settle(batch[: len(batch) // 2])
                self._settle(batch[len(batch) // 2 :])
                return
            lease, text = batch[0]
            if (plain := without_hold(text)) != text:
                self._settle([(lease, plain)])
                return
            log.error("the nodes refuse the outcome of job %s: %s", lease.key[1], error)
            if not is_last_try:
                lease.settlement = encode({"outcome": "dead", "error": f"refused: {error}"})
                self._settle([(lease, _entry(lease))], is_last_try=True)
                return
        except APIError as error:
            self._on_done(error)
        else:
            for (lease, _), status in zip(batch, statuses, strict=True):
                if status == "lost":
                    log.info("job %s was settled before, or its lease is lost", lease.key[1])
        self._ledger.forget(lease for lease, _ in batch)


def _entry(lease: Lease) -> bytes:
    assert lease.settlement
    return b'{"lease":%b,%b' % (encode_basestring_ascii(lease.name).encode(), lease.settlement[1:])
