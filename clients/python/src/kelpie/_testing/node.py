"""The HTTP client with which `kelpie.testing.Jobs` talks to its test server.

It differs from the normal client because no worker runs beside a test: a wait without a timeout
fails at once instead of hanging. It also lists the unfinished jobs for a drain. The server starts
the next step of a flow a moment after a job has ended, so that listing first waits for the flows to
catch up. Otherwise a drain would end too early.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

from .._client import Client, Record, segment
from .._errors import Conflict, KelpieError, NotFound
from .._transport import Interrupt, Settings
from .server import PATIENCE


class TestNode(Client):
    """The Backend of an App inside a `with Jobs(app)` block."""

    def __init__(self, api: str) -> None:
        super().__init__(Settings(api, "", None, request_timeout=PATIENCE, retry_for=0))

    def _wait(
        self, what: str, path: str, is_wanted: Any, deadline: float, interrupt: Interrupt
    ) -> Record:
        """No worker runs beside the test, so a wait without a timeout would never end."""
        try:
            until = 0 if deadline == math.inf else deadline
            return super()._wait(what, path, is_wanted, until, interrupt)
        except TimeoutError as error:
            raise TimeoutError(f"{error}; call drain() first") from None

    def post(self, path: str, body: Any) -> Any:
        return self.request("POST", path, body)

    def make_due(self, job: Record) -> None:
        path = f"/v1/queues/{job['queue']}/jobs/{segment(job['id'])}/reschedule"
        try:
            self.post(path, {"delay": "0s"})
        except (Conflict, NotFound):  # it has expired meanwhile
            return

    def open_jobs(self) -> list[Record]:
        """Return the waiting and delayed jobs, once the flows have started all that they can."""
        deadline = time.monotonic() + PATIENCE
        while True:
            flows = self._running_flows()
            # In this order, a job that becomes due meanwhile is not missed.
            lists = (self._all("jobs", state=state) for state in ("delayed", "waiting"))
            jobs = {(job["queue"], job["id"]): job for found in lists for job in found}
            if not flows:
                return list(jobs.values())
            present = [*jobs.values(), *self._all("jobs", state="active")]
            counts = Counter((job.get("flow"), job.get("step")) for job in present)
            moving = [flow["id"] for flow in flows if not _is_at_rest(flow, counts)]
            if not moving and flows == self._running_flows():
                return list(jobs.values())
            if time.monotonic() > deadline:
                raise KelpieError(f"the test server does not advance these flows: {moving}")
            time.sleep(0.002)

    def _running_flows(self) -> list[Record]:
        return list(self._all("flows", state="running"))

    def _all(self, what: str, **query: str) -> Iterator[Record]:
        while True:
            page = self.request("GET", f"/v1/{what}?{urlencode(query)}", None)
            yield from page[what]
            if not page["next"]:
                return
            query["cursor"] = page["next"]


def _is_at_rest(flow: Record, present: Counter[Any]) -> bool:
    """Return whether a running flow waits only for jobs that are already in their queues.

    `present` counts those jobs by flow and step. The server updates a flow a moment after one of
    its jobs has ended, and until then the flow's own counts differ from `present`.
    """
    running = [step for step in flow["steps"] if step["state"] == "running"]
    is_open = {step["step"] for step in flow["steps"] if step["state"] in ("blocked", "running")}
    for step in flow["steps"]:
        if step["state"] == "blocked" and not is_open.intersection(step["after"] or ()):
            return False
    for step in running:
        left = step["jobs"] - step["completed"] - step["failed"] - step.get("skipped", 0)
        if not left or left + step.get("held", 0) != present[flow["id"], step["step"]]:
            return False
    return bool(running)
