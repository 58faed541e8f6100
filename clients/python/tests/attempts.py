"""Runs real attempts of one job, with a clock and a stop that the test controls."""

import asyncio
import json
import math
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from programs import PATIENCE

import kelpie
from kelpie._attempt import arun, run
from kelpie._ending import stop
from kelpie._hooks import Hooks
from kelpie._moves import Timing
from kelpie._resume import Resume
from kelpie._saved import Call
from kelpie._task import Handler

TIMEOUT, GRACE = 100, 40
decided_at: ContextVar[float] = ContextVar("decided_at", default=0)
"""When this thread or task has last asked whether the job moves."""


class Attempt(kelpie.Job):
    """It keeps its values in a real node."""

    def __init__(self, fields: dict[str, Any], call: Call) -> None:
        super().__init__(fields, lambda _, __, line: self.lines.append(str(line)), dict)
        self.lines: list[str] = []
        self.now, self.stops_at, self.drains_at = 0.0, math.inf, math.inf
        self.renewed_at, self.has_old_node = 0.0, False
        self.skips_waits = False  # then the clock runs quickly while a call waits for others
        self.before_save: Callable[[str], object] = lambda name: None
        self.has_decided = threading.Event()
        self._call = call

    def _new_resume(self) -> Resume:
        resume = Resume(self, self._send)
        ends_for_once, notify_in = resume._patience.ends_for_once, resume.monitor.notify_in

        def wait_a_second(timing: Timing, since: float) -> bool:
            is_over = ends_for_once(timing, since)
            if self.skips_waits and not is_over and not resume._patience.is_asking:
                self.now += 1
            return is_over

        vars(resume._patience)["ends_for_once"] = wait_a_second
        vars(resume.monitor)["notify_in"] = lambda delay: notify_in(min(delay, 0.002))
        return resume

    def _send(self, request: dict[str, Any], is_last: bool) -> dict[str, Any]:
        if "name" in request:
            self.before_save(request["name"])
        answer = self._call(request, is_last) | {"move": self.now >= self.drains_at}
        if answer.get("new") and self.now >= TIMEOUT / 2 and not self.has_old_node:
            answer["deadline"] = self._fields["deadline"]  # the node has another clock
        return answer

    def _renew(self, sent_at: float, deadline: str) -> None:
        self.renewed_at = self.now

    def _timing(self) -> Timing:
        now = self.now
        decided_at.set(now)
        self.has_decided.set()
        grace_left = min(GRACE, self.stops_at + GRACE - now)
        return Timing(now, TIMEOUT, grace_left, now >= self.stops_at, GRACE, self.renewed_at)


class Attempts:
    def __init__(self, app: kelpie.App, queue: str, **options: Any) -> None:
        self.handle = app.enqueue("job", queue=queue, **options)
        self.lines: list[str] = []
        self._app = app

    def run(self, fn: Callable[[Attempt], Any]) -> dict[str, Any]:
        """Run and settle the next attempt, and return its settlement."""
        poll = {"queues": [self.handle.queue], "lease": "1h", "wait": "3s"}
        (fields,) = self._app.request("POST", "/v1/lease", poll)
        job = Attempt(fields, self._app._client.saved)

        async def on_loop() -> None:
            await fn(job)

        deadlock = threading.Timer(PATIENCE, stop, (job, "deadlock"))
        deadlock.start()
        if asyncio.iscoroutinefunction(fn):
            outcome = asyncio.run(arun(Hooks(), Handler(on_loop, "job", {}), job))
        else:
            outcome = run(Hooks(), Handler(lambda: fn(job), "job", {}), job)
        deadlock.cancel()
        assert job._stop != "deadlock"
        self.last = job
        self.lines += job.lines
        settlement: dict[str, Any] = json.loads(outcome.settlement or b'{"outcome":"released"}')
        self._app.request("POST", "/v1/lease/settle", [settlement | {"lease": fields["lease"]}])
        return settlement

    def saved(self) -> Any:
        return self._app._client.read(self.handle.queue, self.handle.id).get("saved")
