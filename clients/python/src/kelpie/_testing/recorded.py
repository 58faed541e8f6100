"""The record on which a test makes its assertions about a job.

Both test helpers, `Jobs` and `Recorder`, fill it in while the job runs. It keeps what a node would
drop or store only as text, such as the exception objects of failed attempts.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .._client import Record


@dataclass
class RecordedJob:
    """A job in a test, with what it was enqueued with and what its task has done so far."""

    id: str
    kind: str
    """The job type. By default it is the name of the task's function."""
    queue: str
    payload: Any
    """The job's arguments, as parsed JSON."""
    options: dict[str, Any]
    """The other options in the form of the HTTP API, such as {"delay": "60000ms", "group": "a"}."""
    traceparent: str | None = None
    state: str = "waiting"
    """One of waiting, delayed, completed, dead (failed for good) and cancelled."""
    result: Any = None
    errors: list[BaseException] = field(default_factory=list)
    """The exception of each failed attempt, the oldest first."""
    progress: tuple[float, str] | None = None
    """The percent and the text of the last call of `Job.progress`."""
    log: list[str] = field(default_factory=list)
    """The lines from `Job.log`."""
    hold: float = 0
    """The seconds that the last attempt passed to `Job.hold_group`.

    No job really waits for them.
    """
    step: str | None = None
    """The name of the job's step, if the job belongs to a flow."""
    inputs: dict[str, list[Record]] = field(default_factory=dict, repr=False)
    adds_to: list[str] = field(default_factory=list)
    added: list[tuple[str, Any]] = field(default_factory=list)
    """The step and the payload of each `Job.add` in the attempt that completed."""
    saved: dict[str, Any] = field(default_factory=dict)
    """The job's saved values, as parsed JSON. Set some before a drain to test how a job resumes."""
    signals: dict[str, Any] = field(default_factory=dict)
    """The signals that the job has received, by name. None stands for a wait that has timed out."""
    waits_for: str | None = None
    """The name of the signal that the delayed job waits for."""
    interruptions: int = 0
    """How often a run of the job has ended early to resume later, as with `interrupt_at`."""
    meta: dict[str, str] = field(default_factory=dict)
    output: str = ""
    """The text from `Job.write`. A retry begins it anew, but a wait or a yield does not."""
    _output_fence = 0  # the fence of the attempt that may write output
    _first_output_fence = 0  # the fence of the attempt that began the output
    _output_goes_on = False
    _errors_before_retry = 0
    _old_queues = tuple[str, ...]()
