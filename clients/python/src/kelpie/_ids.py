"""Makes job ids that contain their time of creation: UUIDs of version 7.

Outbox rows and the jobs of `django.tasks` get such ids. Django's `enqueued_at` is read back from
the id, so it is the same whether the job is still a row or already in its queue. Python's own
`uuid.uuid7` exists only from 3.14 on.
"""

from __future__ import annotations

import os
import time
import uuid
from datetime import datetime, timezone

_TIME_SHIFT = 80
_VERSION_AND_VARIANT = 7 << 76 | 2 << 62
_RANDOM_BITS = 0xFFF << 64 | (1 << 62) - 1


def new_id() -> str:
    milliseconds = time.time_ns() // 1_000_000
    random = int.from_bytes(os.urandom(10), "big") & _RANDOM_BITS
    return str(uuid.UUID(int=milliseconds << _TIME_SHIFT | _VERSION_AND_VARIANT | random))


def time_of(id: str) -> datetime | None:
    """Return the time in an id, or None if the id is not a UUID of version 7."""
    try:
        if (parsed := uuid.UUID(id)).version != 7:
            return None
        return datetime.fromtimestamp((parsed.int >> _TIME_SHIFT) / 1000, timezone.utc)
    except ValueError:
        return None
