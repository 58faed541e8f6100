from __future__ import annotations

import enum
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

import pydantic
import pytest

from kelpie import DecodeError
from kelpie._codec import decoder, encode

UserID = NewType("UserID", UUID)


class Colour(enum.Enum):
    RED = "red"


@dataclass
class Tree:
    planted: date
    children: list[Tree] = field(default_factory=list)


class Point(NamedTuple):
    x: int
    y: Decimal


class Row(TypedDict):
    id: UUID


class Order(pydantic.BaseModel, strict=True):
    at: datetime
    count: int = pydantic.Field(alias="n")


NOON = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (int, 1970670598291982290),
        (str, "é \ud800 \x00"),
        (bytes, b"\xff\x00"),
        (datetime, NOON),
        (time, time(1, 2, 3, 400)),
        (timedelta, timedelta(seconds=1.5)),
        (Decimal, Decimal("0.10")),
        (UserID, UUID(int=1)),
        (Colour, Colour.RED),
        (Path, Path("a/b")),
        (Literal["a", Colour.RED], Colour.RED),
        (date | None, None),
        (UUID | int, 7),
        (set[int], {1}),
        (Sequence[date], [NOON.date()]),
        (tuple[int, ...], (1, 2)),
        (tuple[int, date], (1, NOON.date())),
        (Mapping[int, UUID], {1: UUID(int=1)}),
        (dict, {"a": [1]}),
        (Tree, Tree(NOON.date(), [Tree(NOON.date())])),
        (Point, Point(1, Decimal(2))),
        (Row, {"id": UUID(int=1)}),
        (list[Order], [Order(at=NOON, n=1)]),
    ],
)
def test_a_value_comes_back(hint: Any, value: Any) -> None:
    decoded = decoder(hint)(json.loads(encode(value).decode()))
    assert (decoded, type(decoded)) == (value, type(value))


@pytest.mark.parametrize(
    ("hint", "plain", "value"),
    [
        (datetime, "2030-01-02T12:00:00.123456789Z", NOON.replace(microsecond=123456)),
        (datetime, "2030-01-02T12:00:00.5Z", NOON.replace(microsecond=500000)),
        (float, 1, 1.0),
        (int, 1.0, 1),
        (Decimal, 0.1, Decimal("0.1")),
        (Tree, {"planted": "2030-01-02", "newer": 1}, Tree(NOON.date())),
    ],
)
def test_json_of_other_languages_is_read(hint: Any, plain: Any, value: Any) -> None:
    decoded = decoder(hint)(plain)
    assert (decoded, type(decoded)) == (value, type(value))


@pytest.mark.parametrize(
    ("hint", "plain", "message"),
    [
        (int, True, "expected int, got bool"),
        (int, 1.5, "no valid int"),
        (str, None, "expected str, got NoneType"),
        (UUID, "secret", "no valid UUID"),
        (Decimal, "secret", "no valid Decimal"),
        (Colour, "secret", "no valid Colour"),
        (Literal[1], True, "expected typing.Literal"),
        (list[str], "secret", "expected list"),
        (tuple[int, int], [1], "expected 2 items"),
        (Tree, {"planted": "2030-01-02", "children": [{}]}, "children: planted: missing"),
        (Order, {"at": "2030-01-02T12:00:00Z", "n": "secret"}, "n: Input should be"),
    ],
)
def test_a_mismatch_is_named_without_the_value(hint: Any, plain: Any, message: str) -> None:
    with pytest.raises(DecodeError, match=message) as raised:
        decoder(hint)(plain)
    assert "secret" not in str(raised.value)
