"""A job, as a test sees it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .._client import Record


@dataclass
class RecordedJob:
    id: str
    kind: str
    queue: str
    payload: Any
    """The parsed JSON."""
    options: dict[str, Any]
    """The other fields as a node would get them, such as {"delay": "60000ms", "group": "a"}."""
    traceparent: str | None = None
    state: str = "waiting"
    """waiting, delayed, completed, dead or cancelled."""
    result: Any = None
    errors: list[BaseException] = field(default_factory=list)
    progress: tuple[float, str] | None = None
    log: list[str] = field(default_factory=list)
    hold: float = 0
    """For how many seconds its last attempt has held its group. No job waits for that."""
    step: str | None = None
    inputs: dict[str, list[Record]] = field(default_factory=dict, repr=False)
    adds_to: list[str] = field(default_factory=list)
    added: list[tuple[str, Any]] = field(default_factory=list)
    """The step and the payload of each job that its completing attempt has added."""
    saved: dict[str, Any] = field(default_factory=dict)
    """Its values as parsed JSON. Set some before a drain to test how it resumes."""
    signals: dict[str, Any] = field(default_factory=dict)
    """None stands for a wait that has timed out."""
    waits_for: str | None = None
    """The name of the signal that the delayed job waits for."""
    interruptions: int = 0
    meta: dict[str, str] = field(default_factory=dict)
    output: str = ""
    """What its last attempt has written."""
    _output_fence = 0
    _errors_before_retry = 0
    _old_queues = tuple[str, ...]()
