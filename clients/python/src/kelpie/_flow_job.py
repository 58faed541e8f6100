"""The jobs of a flow: those that a handler reads, and those that it adds."""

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
    """A job of a step. Inputs have ended, so they are never open."""

    step: str
    index: int
    id: str
    state: Literal["open", "completed", "failed"]
    result: Any = None
    """The parsed JSON, or bytes if the result is not JSON."""
    error: str = ""
    skipped: bool = False
    """It has failed and was skipped, so it does not fail its step, or its step is skipped."""


def result_of(record: dict[str, Any]) -> Any:
    raw = record.get("result_base64")
    return base64.b64decode(raw) if raw else record.get("result")


def flow_job(record: dict[str, Any]) -> FlowJob:
    step, index, id, state = (record[name] for name in ("step", "index", "id", "state"))
    error, skipped = record.get("error", ""), record.get("skipped", False)
    return FlowJob(step, index, id, state, result_of(record), error, skipped)


class Added:
    """The jobs that one attempt adds."""

    def __init__(self, steps: list[str]) -> None:
        self.entries: list[bytes] = []
        self._steps = steps
        self._size = 0

    def add(self, step: str, payload: Any) -> None:
        """Raise an error if a node would refuse the job."""
        if step not in self._steps:
            raise ValueError("it is not in adds_to of this job's step")
        text = encode(check_payload(payload))
        if len(self.entries) == _MAX_ADDED or self._size + len(text) > _MAX_ADDED_BYTES:
            raise ValueError("one attempt adds at most 10,000 jobs and 1 MiB")
        self._size += len(text)
        self.entries.append(b'{"step":%b,"payload":%b}' % (encode(step), text))
        log_change("the payload for step", step, payload)
