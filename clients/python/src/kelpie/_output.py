"""The output of a job, as its follower sees it."""

from __future__ import annotations

from dataclasses import dataclass

from ._client import ENDED, Backend, Record
from ._transport import Interrupt


@dataclass(frozen=True, slots=True)
class OutputPart:
    """The next part of the output of a job."""

    text: str
    skipped: int = 0
    """So many bytes are left out before the text."""
    restart: bool = False
    """A new attempt has begun: discard the earlier parts."""


class Follower:
    """Remembers how far an output was read."""

    def __init__(self, backend: Backend, queue: str, id: str) -> None:
        self._backend, self._id = backend, id
        self._last: Record = {"queue": queue, "state": "", "fence": 0, "next": 0}

    @property
    def end(self) -> str | None:
        """The state of a job that has ended, once all of its output was read."""
        is_read = self._last["state"] in ENDED and not self._last.get("more")
        return self._last["state"] if is_read else None

    def read(self, deadline: float, interrupt: Interrupt) -> list[OutputPart]:
        """Wait for the next part, or for the end of the job."""
        queue, fence, start = (self._last[name] for name in ("queue", "fence", "next"))
        self._last = self._backend.output(queue, self._id, fence, start, deadline, interrupt)
        is_same = self._last["fence"] == fence
        skipped = self._last["offset"] - (start if is_same else 0)
        part = OutputPart(self._last["text"], skipped, not is_same and start > 0)
        return [] if part == OutputPart("") else [part]
