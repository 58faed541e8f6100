"""Lets the handler of a flow's step read the jobs of earlier steps, and add jobs to the flow.

`FlowJob` is what the handler reads about one earlier job. `Added` collects the new jobs, which are
sent only with the outcome of a completed attempt, so that a failed attempt adds nothing.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass
from typing import Any, Literal

from ._check import log_change
from ._codec import encode
from ._request import check_payload

_MAX_ADDED, _MAX_ADDED_BYTES = 10_000, 1 << 20


@dataclass(frozen=True, slots=True)
class FlowJob:
    """One job of a flow, with its result or error, from `Job.inputs` or `FlowHandle.jobs`."""

    step: str
    """The name of the job's step."""
    index: int
    """The position of the job within its step."""
    id: str
    state: Literal["open", "completed", "failed"]
    """The value "open" means unfinished. In `Job.inputs` it occurs only for a skipped step.

    A job counts as "failed" if it has failed for good, or was cancelled, removed or has expired.
    """
    result: Any = None
    """What the job has returned: parsed JSON, or bytes if the result is not JSON."""
    error: str = ""
    """The error of a failed job."""
    skipped: bool = False
    """True if the job's whole step is skipped, or if the job has failed and was given up.

    A job that was given up with `FlowHandle.skip` does not make its step fail.
    """


def result_of(record: dict[str, Any]) -> Any:
    raw = record.get("result_base64")
    return base64.b64decode(raw) if raw else record.get("result")


def flow_job(record: dict[str, Any]) -> FlowJob:
    step, index, id, state = (record[name] for name in ("step", "index", "id", "state"))
    error, skipped = record.get("error", ""), record.get("skipped", False)
    return FlowJob(step, index, id, state, result_of(record), error, skipped)


class Added:
    """The jobs that one attempt adds with `Job.add`. `steps` names the steps it may add to."""

    def __init__(self, steps: list[str]) -> None:
        self.entries: list[bytes] = []
        self._steps = steps
        self._size = 0

    def add(self, step: str, payload: Any) -> None:
        """Collect a job for the step, or raise an error if a node would refuse that job."""
        if step not in self._steps:
            raise ValueError("it is not in adds_to of this job's step")
        text = encode(check_payload(payload))
        if len(self.entries) == _MAX_ADDED or self._size + len(text) > _MAX_ADDED_BYTES:
            raise ValueError("one attempt adds at most 10,000 jobs and 1 MiB")
        log_change("the payload for step", step, payload)
        self._size += len(text)
        self.entries.append(b'{"step":%b,"payload":%b}' % (encode(step), text))
