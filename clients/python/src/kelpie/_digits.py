"""Keeps the digits of a JSON number that a float would lose, for a task that wants a Decimal.

A producer in another language sends `{"price": 19.90}`. Python's parser makes the float 19.9 of
that, and with longer numbers it even rounds. By the time the task's annotation asks for a Decimal,
the original digits would be gone.

So `parse_records` gives a job with such a number an extra field: a copy of its payload or result in
which the floats are strings, here `{"price": "19.90"}`. `decode_exactly` takes a number from that
copy wherever the task wants a Decimal or an int.
"""

from __future__ import annotations

import json
import math
from decimal import Decimal
from typing import Any

from ._codec import Decoder, as_json

DIGITS = "_digits"
"""The name of the extra field. Its value is plain JSON."""


class _Inexact(Exception):
    """Ends the first parse at a number that a float does not reproduce digit for digit."""

    pass


def _exact_float(text: str) -> float:
    if repr(number := float(text)) != text:
        raise _Inexact
    return number


_EXACT = json.JSONDecoder(parse_float=_exact_float)


def parse_records(body: bytes) -> Any:
    """Parse a job, a list of jobs or a page of inputs."""
    text = body.decode()
    try:
        return _EXACT.decode(text)
    except _Inexact:
        value, texts = json.loads(text), json.loads(text, parse_float=str)
    for record, twin in zip(_records(value), _records(texts), strict=True):
        for name in "payload", "result":
            if name in record and record[name] != twin[name]:
                record[DIGITS] = twin[name]
    return value


def _records(value: Any) -> list[dict[str, Any]]:
    if isinstance(value, dict) and isinstance(value.get("inputs"), list):
        value = value["inputs"]
    return [one for one in (value if isinstance(value, list) else [value]) if isinstance(one, dict)]


def decode_exactly(decode: Decoder, value: Any, digits: Any) -> Any:
    """Decode a value. `digits` is the field DIGITS of its record, or None."""
    decoded = decode(value)
    if digits is None:
        return decoded
    try:
        exact = _with_digits(value, digits, as_json(decoded))
        return decoded if exact == value else decode(exact)
    except Exception:  # a model that cannot be encoded, or that takes only numbers
        return decoded


def _with_digits(value: Any, digits: Any, encoded: Any) -> Any:
    """Replace each float that was decoded to a Decimal or an int with its exact digits.

    `encoded` is the decoded value as JSON again. A Decimal shows there as a string.
    """
    if isinstance(value, dict) and isinstance(encoded, dict):
        return {k: _with_digits(v, digits[k], encoded.get(k)) for k, v in value.items()}
    if isinstance(value, list) and isinstance(encoded, list):
        if len(encoded) != len(value):  # a set has dropped duplicates
            encoded = encoded[:1] * len(value)
        return list(map(_with_digits, value, digits, encoded))
    if type(value) is float and type(encoded) is str and _is_number(encoded):
        return digits
    if type(value) is float and type(encoded) is int:
        return int(Decimal(digits)) if encoded == value else value
    return value


def _is_number(text: str) -> bool:
    try:
        return math.isfinite(float(text))
    except ValueError:
        return False
