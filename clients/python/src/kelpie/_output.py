"""Reads the text that a task writes with `Job.write`, piece by piece, for `JobHandle.output`.

Each request tells the node how far the caller has read: the attempt (by its fence) and the byte
offset. Comparing the answer with that position shows whether a retry has begun the output anew, or
whether bytes are missing because the job does not keep them.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from ._client import ENDED, Backend, Record
from ._errors import Forbidden, JobGone
from ._transport import Interrupt


@dataclass(frozen=True, slots=True)
class OutputPart:
    """A piece of the text that a task has written, from `JobHandle.output`."""

    text: str
    skipped: int = 0
    """How many bytes of the output are missing before `text`."""
    restart: bool = False
    """True if the job has started over, as after a failure. Discard the earlier parts then."""
    deleted: bool = False
    """True if the missing bytes were deleted after the job's end, to free memory in Redis."""


class Follower:
    """Remembers how far an output was read."""

    def __init__(
        self, backend: Backend, queue: str, id: str, check_kept: Callable[[], None]
    ) -> None:
        """`check_kept` raises ResultNotKept for a job that was enqueued without keep_result."""
        self._backend, self._id, self._check_kept = backend, id, check_kept
        self._last: Record = {"queue": queue, "state": "", "fence": 0, "next": 0}

    @property
    def end(self) -> str | None:
        """The state of a job that has ended, once all of its output was read."""
        is_read = self._last["state"] in ENDED and not self._last.get("more")
        return self._last["state"] if is_read else None

    def read(self, deadline: float, interrupt: Interrupt) -> list[OutputPart]:
        """Wait for the next part, or for the end of the job."""
        queue, fence, start = (self._last[name] for name in ("queue", "fence", "next"))
        try:
            self._last = self._backend.output(queue, self._id, fence, start, deadline, interrupt)
        except (Forbidden, JobGone):
            self._check_kept()  # keep_result would have prevented both errors
            raise
        if self.end == "completed" and self._last["next"] == start == 0:
            # such a job is usually deleted by now, so raise the same error as in that case
            self._check_kept()
        is_same = self._last["fence"] == fence
        skipped = self._last["offset"] - (start if is_same else 0)
        restart, deleted = not is_same and start > 0, self._last.get("deleted", False)
        part = OutputPart(self._last["text"], skipped, restart, deleted and skipped > 0)
        return [] if part == OutputPart("") else [part]
