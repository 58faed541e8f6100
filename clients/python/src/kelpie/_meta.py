"""The metadata of a job: its limits, its place in a request, and nodes that refuse it."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from ._codec import encode
from ._errors import BadInput

T = TypeVar("T")

log = logging.getLogger("kelpie")

_MAX_PAIRS, _MAX_VALUE, _MAX_BYTES = 16, 256, 512
_KEY = re.compile(r"[A-Za-z0-9._-]{1,64}")
_FORBIDDEN = re.compile("[\0\ud800-\udfff]")
_REFUSAL = re.compile(r'unknown field "meta"|^meta: unknown field')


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
    """Add the field to a JSON object that has other fields."""
    return b'%b,"meta":%b}' % (text[:-1], encode(meta))


def refuses_meta(message: str) -> bool:
    """Whether an error is that of a node before release 1.5."""
    return bool(_REFUSAL.search(message))


class Fallback:
    """Sends a call again without metadata if a node does not know it, and warns once.

    It remembers no node, so the first call after an upgrade has metadata.
    """

    def __init__(self) -> None:
        self._has_warned = False

    def call(self, send: Callable[[Any], T], body: object, without_meta: object) -> T:
        try:
            return send(body)
        except BadInput as error:
            if body is without_meta or not refuses_meta(error.detail):
                raise
        answer = send(without_meta)
        if not self._has_warned:
            self._has_warned = True
            log.warning("a node before release 1.5 refuses metadata: it stores jobs without it")
        return answer
