"""Refuses a value that would lose data on its way to a task.

_check.py finds each change that JSON makes to a value, and warns of it. Most changes only affect
the form, as when a `date` arrives as a string. This module picks out the changes after which data
is missing. Its errors name the field and the remedy, and never quote a value.

A *model* here is a class of Pydantic, and a *record* is an instance of a model or of a dataclass.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections import deque
from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from typing import Any, NoReturn

from ._codec import as_json, decoder

_SCALARS = frozenset((str, int, float, bool, type(None)))
_LISTS = (list, tuple, deque)
_SETS = (set, frozenset)
_COLLECTIONS = (*_LISTS, *_SETS)
_ONLY_STR = frozenset((str,))
_ASTERISKS = ("*" * 10, b"*" * 10)  # what Pydantic stores in place of a secret
_MISSING = object()


class LostData(TypeError):
    """A part of a value would not reach the task."""


def refuse_loss(where: str, sent: Any, got: Any) -> None:
    """Raise LostData if `got`, which is what the task would get, lacks data of `sent`."""
    try:
        _compare(sent, got, "")
    except LostData as error:
        raise LostData(f"{where}: {error}") from None


def refuse_loss_in_json(where: str, value: Any) -> None:
    """Like `refuse_loss`, for a reader whose types are not known here."""
    if _may_lose_in_json(value):
        refuse_loss(where, value, as_json(value))


def _may_lose_in_json(value: Any) -> bool:
    """Only a model, or a key that is no string, loses data in the encoding itself."""
    parts: Iterable[Any]
    if isinstance(value, dict):
        if not _ONLY_STR.issuperset(map(type, value)):
            return True
        parts = value.values()
    elif isinstance(value, _COLLECTIONS):
        parts = value
    else:
        cls: type = type(value)
        if _is_model(cls):
            return True
        parts = [getattr(value, name, None) for name in _stored(cls)]
    for part in parts:  # noqa: SIM110 - each enqueue comes here, and a generator is slower
        if type(part) not in _SCALARS and _may_lose_in_json(part):
            return True
    return False


@lru_cache(1024)
def _is_model(cls: Any) -> bool:
    return hasattr(cls, "model_fields")


@lru_cache(1024)
def _stored(cls: Any) -> tuple[str, ...]:
    """Return the fields that travel, if the class is a dataclass or a model."""
    if hasattr(cls, "model_fields"):
        return tuple(name for name, f in cls.model_fields.items() if not f.exclude)
    if dataclasses.is_dataclass(cls):
        return tuple(f.name for f in dataclasses.fields(cls) if f.init)
    return ()


def _is_record(value: Any) -> bool:
    return dataclasses.is_dataclass(type(value)) or hasattr(type(value), "model_fields")


def _fields(record: Any) -> dict[str, Any]:
    """Return the data of a record, without the fields that its class leaves out on purpose."""
    cls: Any = type(record)
    if hasattr(cls, "model_fields"):
        return {name: getattr(record, name, None) for name in _stored(cls)} | _extras(record)
    declared = {f.name: f.init or f.compare for f in dataclasses.fields(cls)}
    if "__dataclass_fields__" not in vars(cls):  # a subclass without the decorator
        for name in getattr(record, "__dict__", ()):
            is_cache = name.startswith("_") or isinstance(getattr(cls, name, None), cached_property)
            declared.setdefault(name, not is_cache)
    return {name: getattr(record, name, None) for name, is_data in declared.items() if is_data}


def _extras(record: Any) -> dict[str, Any]:
    return getattr(record, "model_extra", None) or {}


def _compare(sent: Any, got: Any, path: str) -> None:
    if type(sent) is int and type(got) is float and sent != got:
        _lose(path, "would lose digits as a float; annotate it as int")
    if type(sent) in _SCALARS:
        return
    if hasattr(type(sent), "get_secret_value"):
        text = got.get_secret_value() if hasattr(type(got), "get_secret_value") else got
        if text in _ASTERISKS and text != sent.get_secret_value():
            remedy = "pass the name of the secret instead, or give the field a serializer"
            _lose(path, f"is a {type(sent).__name__}, and would arrive as asterisks; {remedy}")
    elif _is_record(sent):
        _compare_record(sent, got, path)
    elif isinstance(sent, dict):
        _compare_dict(sent, got, path)
    elif isinstance(sent, _COLLECTIONS):
        _compare_items(sent, got, path)


def _compare_dict(sent: dict[Any, Any], got: Any, path: str) -> None:
    if _is_record(got):  # as with any JSON, a class takes only the keys that it knows
        for name, value in _fields(got).items():
            _compare(sent.get(name), value, f"{path}.{name}")
    elif isinstance(got, Mapping) and len(got) == len(sent):
        for (key, ours), theirs in zip(sent.items(), got.values(), strict=True):
            _compare(ours, theirs, f"{path}.{key}")
    elif len({*as_json(dict.fromkeys(sent))}) < len(sent):
        _lose(path, "has two keys that are the same string in JSON; use only strings as keys")


def _compare_items(sent: Any, got: Any, path: str) -> None:
    if isinstance(got, _LISTS) and len(got) == len(sent):
        for index, (ours, theirs) in enumerate(zip(sent, got, strict=True)):
            _compare(ours, theirs, f"{path}.{index}")
    elif isinstance(got, _SETS):  # a set has no order, so its records are paired by their JSON
        arrived = [(as_json(theirs), theirs) for theirs in got if _is_record(theirs)]
        for ours in filter(_is_record, sent):
            fields = as_json(ours).items()
            for plain, theirs in arrived:
                if plain.items() <= fields:
                    _compare(ours, theirs, path)


def _compare_record(sent: Any, got: Any, path: str) -> None:
    cls: Any = type(sent)
    if _is_model(cls) and not _is_record(got):
        # Aliases and serializers decide what the JSON of a model looks like. So the model reads
        # its JSON back. That copy stands for the JSON, unless the JSON has more than the copy.
        with contextlib.suppress(Exception):
            if as_json(copy := decoder(cls)(got)) == got:
                got = copy
    arrives_as: Any = type(got)
    for name, ours in _fields(sent).items():
        place = f"{path}.{name}"
        if isinstance(got, dict):
            field = getattr(cls, "model_fields", {}).get(name)
            _compare(ours, got.get(getattr(field, "serialization_alias", None) or name), place)
        elif name in _stored(arrives_as) or name in _extras(got):
            _compare(ours, getattr(got, name, None), place)
        elif _is_record(got) and not _has_value(got, name, ours):
            _lose(place, _why_dropped(cls, arrives_as, name))


def _has_value(record: Any, name: str, value: Any) -> bool:
    """A field that does not travel is not lost if it is None, or if the class computes it again."""
    theirs = getattr(record, name, _MISSING)
    if theirs is _MISSING:
        return value is None
    try:
        return bool(theirs == value)
    except (TypeError, ValueError, ArithmeticError):  # an array, or a signalling NaN
        return repr(theirs) == repr(value)


def _why_dropped(sent: Any, got: Any, name: str) -> str:
    ours, theirs = sent.__name__, got.__name__
    if sent is got:
        remedy = "give it init=True, or compare=False if the task does not need it"
        return f"would be lost, because {ours} does not take it as an argument; {remedy}"
    lost = f"would be lost, because this {ours} arrives as {theirs}"
    if name in _stored(sent):
        return f"{lost}; annotate it as {theirs} | {ours}"
    return f"{lost}; make it a field of the dataclass {ours}, and annotate it as {theirs} | {ours}"


def _lose(path: str, why: str) -> NoReturn:
    raise LostData(f"the field {path[1:]:.200} {why}" if path else f"the value {why}")
