"""Finds out whether a value will reach its reader as it was given.

Arguments, results and saved values travel as JSON, which changes some of them silently. For
example, a `date` arrives as a string unless an annotation tells the worker to convert it back.
Without a check, the user would notice that only when a task fails in another process. So this
module encodes and decodes the value at the sender, and describes the first difference, such as
"date arrives as str".

A mere change of form gives a warning. _loss.py raises an error if data would be lost.
"""

from __future__ import annotations

import dataclasses
import sys
import typing
import warnings
from collections import deque
from types import FrameType
from typing import Any, get_args, get_origin

from ._codec import Decoder, as_json, decoder, is_text, unchanged
from ._errors import DecodeError
from ._loss import refuse_loss, refuse_loss_in_json
from ._warnings import is_paused, log, take_turn

_PLAIN = (int, bool, type(None))
_SCALARS = frozenset((*_PLAIN, str, float))
_USE_TASK = "pass plain JSON, or task.payload(...) of a task with annotations"


class CheckedPayload(dict[str, Any]):
    """A payload that was checked against the annotations of its task."""


def is_plain(value: Any) -> bool:
    """Return whether JSON certainly keeps the value, so that it need not be encoded for a check."""
    return value.isascii() if type(value) is str else type(value) in _PLAIN


def change_of(value: Any, decode: Decoder) -> str | None:
    """Describe how encoding and decoding change a value, or return None if they do not.

    Errors of the encoder and the decoder are raised.
    """
    return _change(value, _arriving(value, decode))


def change_without_loss(where: str, value: Any, decode: Decoder) -> str | None:
    """Like `change_of`, but raise LostData if the change would lose data."""
    got = _arriving(value, decode)
    if change := _change(value, got):
        refuse_loss(where, value, got)
    return change


def _arriving(value: Any, decode: Decoder) -> Any:
    return decode(value if is_plain(value) else as_json(value))


def warning_of(value: Any, hint: Any = None) -> str | None:
    """Like `change_of`, for a value that is known to be encodable. It never raises an error."""
    try:
        if hint in (None, type(value)) and _is_json(value):
            return None
        return change_of(value, decoder(hint) if hint else unchanged)
    except Exception as error:
        return f"it does not fit its type: {cause_of(error)}"


def log_change(what: str, name: str, value: Any, remedy: str = _USE_TASK) -> None:
    """Check a value that is sent to a reader whose types are not known here.

    It raises LostData if the value would lose data, so call it before the value is sent.
    """
    if type(value) is CheckedPayload or _is_json(value):
        return
    refuse_loss_in_json(f"{what} {name}", value)
    if is_paused(what, name):
        return
    if (change := warning_of(value)) and take_turn(what, name):
        log.warning("%s %s: %s; %s", what, name, change, remedy)


def cause_of(error: Exception) -> str:
    """Describe an error for a message. Most errors may quote a value, so give only their type."""
    return str(error) if isinstance(error, DecodeError | NameError) else type(error).__name__


def _is_json(value: Any) -> bool:
    """Return whether a value has only the types of parsed JSON. This is quicker than encoding."""
    if type(value) is dict:
        for key, item in value.items():
            if type(key) is not str or not (type(item) in _SCALARS or _is_json(item)):
                return False
        return True
    if type(value) is list:
        return _SCALARS.issuperset(map(type, value)) or all(map(_is_json, value))
    return type(value) in _SCALARS


def _change(sent: Any, got: Any) -> str | None:
    """Describe the first difference between two values, at any depth, or return None."""
    if sent is got:
        return None
    if type(sent) is CheckedPayload:
        sent = dict(sent)
    name = type(sent).__name__
    if type(sent) is not type(got):
        if type(sent) is int and type(got) is float and sent == got:  # typing allows int for float
            return None
        if isinstance(got, str) and is_text(sent):
            return None
        return f"{name} arrives as {type(got).__name__}"
    ours, theirs = _parts(sent), _parts(got)
    if ours is None or theirs is None:
        if _equal(sent, got):
            return None
        if hasattr(sent, "get_secret_value"):
            return f"{name} arrives as asterisks, unless its field has a serializer"
        return f"{name} arrives with another value"
    if len(ours) != len(theirs):
        return f"{name} arrives with other items"
    if isinstance(sent, set | frozenset):
        members = {member: member for member in got}
        if not all(member in members for member in sent):
            return f"{name} arrives with other items"
        theirs = [members[member] for member in ours]
    return next(filter(None, map(_change, ours, theirs)), None)


def _parts(value: Any) -> list[Any] | None:
    """Return the items of a container, or None for another value.

    Containers are compared item by item, because `==` would miss that True has become 1.
    """
    cls = type(value)
    if cls is str or cls is float or cls is int:
        return None
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, list | tuple | set | frozenset | deque):
        return list(value)
    if dataclasses.is_dataclass(cls):
        fields = dataclasses.fields(cls)
        return [getattr(value, f.name, None) for f in fields if f.init or f.compare]
    if hasattr(cls, "model_fields"):
        known = [getattr(value, name, None) for name in cls.model_fields]
        return [*known, getattr(value, "model_extra", None)]
    return None


def _equal(sent: Any, got: Any) -> bool:
    try:
        return bool(sent == got)
    except (TypeError, ValueError, ArithmeticError):  # an array, or a signalling NaN
        return repr(sent) == repr(got)


def resolve_all(hint: Any, seen: set[Any] | None = None) -> None:
    """Raise NameError if an annotation in the classes of a type names something unknown."""
    seen = set() if seen is None else seen
    inner, cls = list(get_args(hint)), get_origin(hint) or hint
    if hasattr(hint, "__supertype__"):
        inner.append(hint.__supertype__)
    elif hasattr(cls, "__value__") and cls not in seen:
        seen.add(cls)
        inner.append(cls.__value__)
    elif isinstance(cls, type) and cls not in seen:
        seen.add(cls)
        if hasattr(cls, "model_rebuild"):
            cls.model_rebuild()
        elif dataclasses.is_dataclass(cls) or typing.is_typeddict(cls) or hasattr(cls, "_fields"):
            inner += typing.get_type_hints(cls).values()
    for one in inner:
        resolve_all(one, seen)


def warn(text: str) -> None:
    """Warn at the line of the application that has called this package."""
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame and frame.f_globals.get("__package__") == __package__:
        frame, level = frame.f_back, level + 1
    warnings.warn(f"kelpie: {text}", RuntimeWarning, stacklevel=level)
