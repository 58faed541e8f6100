"""Converts Python values to JSON, and converts parsed JSON back to the annotated types.

Jobs are stored as JSON, but a task may take a dataclass, a datetime or a Pydantic model. `encode`
turns such values into plain JSON, which keeps no trace of their types. So the reader needs the
task's annotations: `decoder(list[date])` returns a function that turns `["2030-01-02"]` into a list
of dates, and raises DecodeError for anything else.

The errors name the field and the expected type. They quote no value, because they end up in logs
and a payload may be secret. The exception is a message from Pydantic, which is passed on as it is.
"""

from __future__ import annotations

import base64
import dataclasses
import inspect
import json
import re
import types
import typing
from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache
from pathlib import PurePath
from typing import Any, Literal, TypeAlias, Union, get_args, get_origin
from uuid import UUID

from ._errors import DecodeError
from ._unstored import Unstored

Decoder: TypeAlias = Callable[[Any], Any]


text_checks: list[Callable[[Any], bool]] = []
"""Tests for objects that are encoded as strings. kelpie.django adds one for its lazy texts."""


def is_text(value: Any) -> bool:
    return any(check(value) for check in text_checks)


def _plain(value: Any) -> Any:
    """Convert a value that the json module does not know into one that it knows."""
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal | PurePath):
        return str(value)
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, set | frozenset):
        return list(value)
    if hasattr(type(value), "model_dump"):
        return value.model_dump(mode="json", by_alias=True, round_trip=True)
    if dataclasses.is_dataclass(type(value)):
        return {f.name: getattr(value, f.name) for f in dataclasses.fields(value) if f.init}
    if is_text(value):
        return str(value)
    if isinstance(value, Unstored):
        Unstored.use(value)
    raise TypeError(f"a value of the type {type(value).__name__} is not JSON")


_ENCODER = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain
)


def encode(value: Any) -> bytes:
    # A lone surrogate is not UTF-8. Its backslash escape is valid JSON.
    return _ENCODER.encode(value).encode("utf-8", "backslashreplace")


def as_json(value: Any) -> Any:
    """Return the value as a worker parses it."""
    return json.loads(encode(value).decode())


def unchanged(value: Any) -> Any:
    return value


def decoder(hint: Any) -> Decoder:
    """Return a function that converts parsed JSON to the type, or raises DecodeError."""
    origin, args = get_origin(hint) or hint, get_args(hint)
    if origin is Union or origin is types.UnionType:
        return _members(args, str(hint))
    if origin is Literal:
        return _first([_literal(arg) for arg in args], str(hint))
    if hasattr(hint, "__supertype__"):  # NewType
        return decoder(hint.__supertype__)
    if hasattr(hint, "__value__"):  # the statement "type", which may refer to itself
        return _lazy(lambda: decoder(hint.__value__))
    if hint is Any or hint is object or not isinstance(origin, type):
        return unchanged
    return _class(origin, args)


def _class(cls: Any, args: tuple[Any, ...]) -> Decoder:
    if cls in _SCALARS:
        return _SCALARS[cls]
    if hasattr(cls, "model_validate_json"):
        return _model(cls)
    if issubclass(cls, Enum | PurePath):
        return _scalar(cls.__name__, (str, int, float), cls)
    if dataclasses.is_dataclass(cls):
        return _lazy(lambda: _dataclass(cls))
    if hasattr(cls, "__required_keys__"):
        return _lazy(lambda: _typed_dict(cls))
    if hasattr(cls, "_fields"):
        return _lazy(lambda: _named_tuple(cls))
    if cls is tuple and args and args[-1] is not ...:
        return _tuple([decoder(arg) for arg in args])
    if issubclass(cls, Mapping):
        plain = _mapping(*(args if len(args) == 2 else (str, Any)))
        return (lambda value: cls(plain(value))) if cls in (OrderedDict, Counter) else plain
    if cls is Iterable or (issubclass(cls, Collection) and not issubclass(cls, str)):
        return _collection(cls, decoder(args[0] if args else Any))
    return _scalar(cls.__name__, (str, int, float), cls if issubclass(cls, str | int) else _refuse)


def _refuse(value: Any) -> Any:
    raise ValueError


def _lazy(make: Callable[[], Decoder]) -> Decoder:
    """Put off making a decoder, because its type may contain itself."""
    made = cache(make)
    return lambda value: made()(value)


def _mismatch(expected: str, value: Any) -> DecodeError:
    return DecodeError(f"expected {expected}, got {type(value).__name__}")


def _exactly(cls: type) -> Decoder:
    def decode(value: Any) -> Any:
        if type(value) is not cls:
            raise _mismatch(cls.__name__, value)
        return value

    return decode


_list, _dict = _exactly(list), _exactly(dict)


def _scalar(name: str, sources: tuple[type, ...], convert: Decoder) -> Decoder:
    """Return a decoder that accepts the JSON types in `sources`, and calls `convert`."""

    def decode(value: Any) -> Any:
        if type(value) not in sources:
            raise _mismatch(name, value)
        try:
            return convert(value)
        except (ValueError, TypeError, ArithmeticError):
            raise DecodeError(f"the {type(value).__name__} is no valid {name}") from None

    return decode


def _iso(text: str) -> str:
    """Adapt a time from Go or JavaScript for Python 3.10, which reads no Z and no nanoseconds."""
    text = re.sub(r"\.(\d+)", lambda digits: f".{digits[1]:0<6.6}", text)
    return text.replace("Z", "+00:00")


def parse_time(text: str) -> datetime:
    return datetime.fromisoformat(_iso(text))


_SCALARS: dict[Any, Decoder] = {
    types.NoneType: _exactly(types.NoneType),
    bool: _exactly(bool),
    str: _exactly(str),
    int: _scalar("int", (int, float), lambda n: int(n) if n == int(n) else _refuse(n)),
    float: _scalar("float", (int, float), float),
    bytes: _scalar("base64", (str,), lambda text: base64.b64decode(text, validate=True)),
    datetime: _scalar("datetime", (str,), parse_time),
    date: _scalar("date", (str,), date.fromisoformat),
    time: _scalar("time", (str,), lambda text: time.fromisoformat(_iso(text))),
    timedelta: _scalar("timedelta", (int, float), lambda n: timedelta(seconds=n)),
    UUID: _scalar("UUID", (str,), UUID),
    Decimal: _scalar("Decimal", (str, int, float), lambda n: Decimal(str(n))),
}


def _literal(literal: Any) -> Decoder:
    plain = literal.value if isinstance(literal, Enum) else literal
    return _scalar("literal", (type(plain),), lambda v: literal if v == plain else _refuse(v))


def _first(choices: list[Decoder], name: str) -> Decoder:
    """Return a decoder that uses the first of the choices that accepts the value."""

    def decode(value: Any) -> Any:
        for choice in choices:
            try:
                return choice(value)
            except DecodeError:
                continue
        raise _mismatch(name, value)

    return decode


def _members(hints: tuple[Any, ...], name: str) -> Decoder:
    """Return the decoder of a union. It chooses the member that changes the JSON least.

    Suppose that class A has the field x, and class B has x and y. `{"x": 1, "y": 2}` fits both, but
    A would drop y, so `A | B` gives a B. If members fit equally well, the first one wins.
    """
    # Try date first, because datetime would also accept the text of a date.
    ordered = sorted(hints, key=lambda hint: hint is not date) if datetime in hints else hints
    choices = [decoder(hint) for hint in ordered if hint is not types.NoneType]
    takes_none = types.NoneType in hints

    def decode(value: Any) -> Any:
        if value is None and takes_none:
            return None
        if len(choices) == 1:
            return choices[0](value)
        fits, failure = [], None
        for choice in choices:
            try:
                decoded = choice(value)
            except DecodeError:
                continue
            except Exception as error:  # from the constructor of a dataclass
                failure = failure or error
                continue
            if not any(distance := _distance_of(value, decoded)):
                return decoded
            fits.append((distance, decoded))
        if not fits:
            raise failure or _mismatch(name, value)
        return min(fits, key=lambda fit: fit[0])[1]

    return decode


def _distance_of(value: Any, decoded: Any) -> tuple[int, int]:
    try:
        return (0, 0) if decoded is value else _distance(value, as_json(decoded))
    except (TypeError, ValueError):  # a default that is not JSON
        return 0, 1


def _distance(sent: Any, back: Any) -> tuple[int, int]:
    """Compare two JSON values. Return how many parts are lost, and how many are new or retyped.

    Scalars of the same type count as equal, because a time or a number has several spellings.
    """
    if type(sent) is not type(back):
        return 0, 1
    if type(sent) is dict:
        parts = [_distance(one, back[name]) for name, one in sent.items() if name in back]
    elif type(sent) is list:
        parts = list(map(_distance, sent, back))
    else:
        return 0, 0
    parts.append((len(sent) - len(parts), len(back) - len(parts)))
    return sum(lost for lost, _ in parts), sum(other for _, other in parts)


def _collection(cls: Any, item: Decoder) -> Decoder:
    if inspect.isabstract(cls):
        cls = list if issubclass(list, cls) else set
    return lambda value: cls(map(item, _list(value)))


def _tuple(items: list[Decoder]) -> Decoder:
    def decode(value: Any) -> Any:
        if len(_list(value)) != len(items):
            raise DecodeError(f"expected {len(items)} items, got {len(value)}")
        return tuple(item(one) for item, one in zip(items, value, strict=True))

    return decode


def _named_tuple(cls: Any) -> Decoder:
    hints = typing.get_type_hints(cls)
    items = _tuple([decoder(hints.get(name, Any)) for name in cls._fields])
    return lambda value: cls(*items(value))


def _mapping(key_hint: Any, item_hint: Any) -> Decoder:
    key, item = decoder(key_hint), decoder(item_hint)
    # JSON has only strings as keys.
    key = _first([key, _scalar("key", (str,), lambda text: key(json.loads(text)))], str(key_hint))
    if key_hint in (str, Any):
        if item is unchanged:
            return _dict
        key = unchanged
    return lambda value: {key(k): item(v) for k, v in _dict(value).items()}


def object_decoder(hints: Mapping[str, Any], required: Iterable[str], rest: Any = None) -> Decoder:
    """Return a decoder that turns a JSON object into a dict, with a type for each field.

    `rest` decodes the fields that have no hint. If it is None, these fields are dropped.
    """
    decoders = {name: decoder(hint) for name, hint in hints.items()}
    needed = frozenset(required)

    def decode(value: Any) -> Any:
        fields = {}
        for name, one in _dict(value).items():
            if convert := decoders.get(name, rest):
                try:
                    fields[name] = convert(one)
                except DecodeError as error:
                    raise DecodeError(f"{name:.100}: {error}") from None
        if not needed <= fields.keys():
            raise DecodeError(f"{', '.join(sorted(needed - fields.keys()))}: missing")
        return fields

    return decode


def _typed_dict(cls: Any) -> Decoder:
    # Under postponed annotations, __required_keys__ does not see NotRequired.
    extras = typing.get_type_hints(cls, include_extras=True)
    required = [name for name in cls.__required_keys__ if "NotRequired" not in str(extras[name])]
    return object_decoder(typing.get_type_hints(cls), required, unchanged)


def _dataclass(cls: Any) -> Decoder:
    hints, parameters = typing.get_type_hints(cls), inspect.signature(cls).parameters
    fields = object_decoder(
        {name: hints.get(name, Any) for name in parameters},
        [name for name, p in parameters.items() if p.default is p.empty],
    )
    return lambda value: cls(**fields(value))


def _model(cls: Any) -> Decoder:
    """Decode a model of Pydantic 2."""

    def decode(value: Any) -> Any:
        try:
            return cls.model_validate_json(json.dumps(value))
        except ValueError as error:
            faults = error.errors()  # type: ignore[attr-defined]
            texts = [f"{'.'.join(map(str, f['loc']))}: {f['msg']}" for f in faults]
            raise DecodeError("; ".join(texts)) from None

    return decode
