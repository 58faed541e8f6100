"""Splits the jobs of `enqueue_many` into HTTP requests of at most 1,000 jobs and about 1 MB.

A caller may repeat `enqueue_many` with the same idempotency key, and no job may then be stored
twice. The node recognizes a job by the key of its request and by its position in that request. So
the same jobs must always land at the same positions. Where a job is left out of a request, a
placeholder takes its position.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from ._request import Request, text_of
from ._transport import BATCH_BYTES, BATCH_JOBS

# A node refuses this line, so it stores nothing. But the jobs after it keep their positions.
_PLACEHOLDER = b'{"kind":""}'


def _batches(jobs: Sequence[Request[Any]]) -> Iterator[list[Request[Any]]]:
    """Split jobs into batches by their number, their size without metadata, and their trace."""
    batch: list[Request[Any]] = []
    size = 0
    for job in jobs:
        size += len(job.body) + 1
        is_full = len(batch) == BATCH_JOBS or size > BATCH_BYTES
        if batch and (is_full or job.traceparent != batch[0].traceparent):
            yield batch
            batch, size = [], len(job.body) + 1
        batch.append(job)
    if batch:
        yield batch


def parts_of(jobs: Sequence[Request[Any]]) -> Iterator[tuple[list[Request[Any]], int]]:
    """Yield the jobs of each request, and the number of placeholders before them.

    A repeated call may have other metadata, and each job must still keep its position. So metadata
    does not affect the batches. If it makes a batch too large, that batch is sent in parts. If the
    first part takes 600 jobs, the second part begins with 600 placeholders.
    """
    for batch in _batches(jobs):
        first = size = 0
        if any(job.meta or job._mark for job in batch):
            for n, job in enumerate(batch):
                size += (length := len(text_of(job)) + 1)
                if size > BATCH_BYTES and n > first:
                    yield batch[first:n], first
                    first, size = n, length
        yield batch[first:], first


def body_of(jobs: list[Request[Any] | None]) -> bytes:
    """Return the lines of a request. None stands for a placeholder."""
    return b"".join((text_of(job) if job else _PLACEHOLDER) + b"\n" for job in jobs)
