"""Builds the request body with which a stored job is edited or copied.

Both calls accept the same changes: a new payload, kind, priority or queue. An argument that is None
keeps the old value. The payload is the exception, because None is a valid payload, so it needs a
marker of its own for "not given".
"""

from __future__ import annotations

import base64
from typing import Any, TypedDict

from ._check import log_change
from ._request import NO_PAYLOAD, check_name

# The states in which a job can be edited.
EDITABLE = ("waiting", "delayed", "dead")

_NULL = base64.b64encode(b"null").decode()


class Changes(TypedDict, total=False):
    """What an edit or a copy changes. None keeps the old value, but is a valid payload."""

    payload: Any
    kind: str | None
    priority: int | None
    queue: str | None


def edit_fields(
    payload: Any = NO_PAYLOAD,
    kind: str | None = None,
    priority: int | None = None,
    queue: str | None = None,
) -> dict[str, Any]:
    """Return the body of the call. The node checks the range of the priority."""
    fields: dict[str, Any] = {}
    if payload is None:  # a null in set_payload would keep the old payload
        fields["set_payload_base64"] = _NULL
    elif payload is not NO_PAYLOAD:
        fields["set_payload"] = payload
        log_change("the payload of", "an edit or a copy", payload)
    if kind is not None:
        fields["set_kind"] = check_name("kind", kind)
    if priority is not None:
        fields["set_priority"] = priority
    if queue is not None:
        fields["set_queue"] = check_name("queue", queue)
    return fields
