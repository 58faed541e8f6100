"""Checks the metadata of a job, and adds it to the job's JSON.

Metadata is a few pairs of strings that travel beside the payload, such as a request id. The client
checks a node's limits itself, so that a mistake is reported at the call, even if the job first goes
into an outbox table.

The client also adds one pair of its own, the *mark*. A task that is named after its function gets
the kind "send" both in sms.py and in mail.py. The mark, such as "sms.send", keeps its jobs from
reaching the other function. Users do not see the mark in `job.meta`.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import Any

from ._codec import encode

_MAX_PAIRS, _MAX_VALUE, _MAX_BYTES = 16, 256, 512
_KEY = re.compile(r"[A-Za-z0-9._-]{1,64}")
_TASK = "kelpie.task"  # nodes give a job with this key only to the task that its value names
_FORBIDDEN = re.compile("[\0\ud800-\udfff]")


def check_meta(meta: Mapping[str, Any]) -> None:
    """Raise ValueError if a node would refuse these pairs."""
    size = 0
    for key, value in meta.items():
        if not isinstance(key, str) or not _KEY.fullmatch(key):
            raise ValueError(f"meta: key {key!r:.80}: must be 1 to 64 of A-Z a-z 0-9 . _ -")
        if not isinstance(value, str):
            raise ValueError(f"meta: {key} must be a string, not {type(value).__name__}")
        if _FORBIDDEN.search(value):
            raise ValueError(f"meta: the value of {key} must be UTF-8 without NUL")
        if (length := len(value.encode())) > _MAX_VALUE:
            rule = f"must be at most {_MAX_VALUE}"
            raise ValueError(f"meta: the value of {key} has {length} bytes: {rule}")
        size += len(key) + length
    if len(meta) > _MAX_PAIRS:
        raise ValueError(f"meta: {len(meta)} pairs: must be at most {_MAX_PAIRS}")
    if size > _MAX_BYTES:
        raise ValueError(f"meta: keys and values have {size} bytes: must be at most {_MAX_BYTES}")


def with_meta(text: bytes, meta: Mapping[str, Any]) -> bytes:
    """Add the field "meta" to the text of a JSON object that is not empty."""
    return b'%b,"meta":%b}' % (text[:-1], encode(meta))


def with_mark(meta: dict[str, Any], mark: str) -> dict[str, Any]:
    """Add the mark of a task, unless the user's pairs leave no room for it."""
    if not mark:
        return meta
    marked = meta | {_TASK: mark}
    try:
        check_meta(marked)
    except ValueError:
        return meta
    return marked


@functools.cache
def mark_alone(mark: str) -> bytes:
    """Return the end of the JSON of a job whose only metadata is the mark of its task."""
    return with_meta(b"}", {_TASK: mark})


def without_mark(meta: Mapping[str, str]) -> dict[str, str]:
    """Return the pairs that the user has set."""
    return {key: value for key, value in meta.items() if key != _TASK}
