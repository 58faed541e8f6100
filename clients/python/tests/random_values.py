"""Random annotations with values, and the tasks that take them. A worker makes the same ones."""

import dataclasses
import enum
import os
import random
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import pydantic

import kelpie

SEED = int(os.environ.get("KELPIE_TEST_SEED", "1"))
QUEUE = "values"


class Colour(enum.Enum):
    RED = "red"


class Level(enum.IntEnum):
    LOW = 1


Typed = tuple[Any, Any]
"""An annotation and a value."""

_TEXTS = ["", "a", "17", "YWJj", "2030-01-02", "é😀\n\0<\u2028", "\ud800", "\ud83d\ude00", "red"]
_ZONES = [None, timezone.utc, timezone(timedelta(hours=-3, minutes=-30))]
_LEAVES: dict[Any, Callable[[random.Random], Any]] = {
    type(None): lambda r: None,
    bool: lambda r: r.random() < 0.5,
    int: lambda r: r.choice([0, 1, -17, 2**53 + 1, 10**30]),
    float: lambda r: r.choice([1.0, -0.0, 1e22, 5e-324, r.random()]),
    str: lambda r: r.choice(_TEXTS),
    bytes: lambda r: r.randbytes(r.randrange(5)),
    Decimal: lambda r: Decimal(r.choice(["9.90", "17", "1E+3", "1234567890.123456789"])),
    UUID: lambda r: UUID(int=r.getrandbits(128)),
    date: lambda r: date(2030, 1, 2),
    datetime: lambda r: datetime(2030, 1, 2, 0, 0, 0, r.choice([0, 120]), r.choice(_ZONES)),
    time: lambda r: time(1, 2, 3, r.choice([0, 120])),
    timedelta: lambda r: timedelta(r.choice([0, -1, 900_000_000]), 1, r.choice([0, 1])),
    Path: lambda r: Path("a/b"),
    Colour: lambda r: Colour.RED,
    Level: lambda r: Level.LOW,
    Literal["a", 1]: lambda r: r.choice(["a", 1]),
}


def _leaf(r: random.Random) -> Typed:
    hint = r.choice(list(_LEAVES))
    return hint, _LEAVES[hint](r)


def _record(r: random.Random, fields: dict[str, Typed], style: int) -> Typed:
    hints = {name: hint for name, (hint, _) in fields.items()}
    values = {name: value for name, (_, value) in fields.items()}
    name = f"Record{r.getrandbits(32)}"
    makers: list[Any] = [dataclasses.make_dataclass, NamedTuple, TypedDict]
    if style < len(makers):
        cls = makers[style](name, hints if style == 2 else list(hints.items()))
        return cls, cls(**values)
    definitions: dict[str, Any] = dict.fromkeys(hints, (Any, ...))
    definitions |= {name: (hint, ...) for name, hint in hints.items() if hint in _LEAVES}
    model = pydantic.create_model(name, **definitions)
    return model, model.model_construct(**values)


def typed(r: random.Random, depth: int) -> Typed:
    if not depth or r.random() < 0.2:
        return _leaf(r)
    (hint, value), (other, second) = typed(r, depth - 1), typed(r, depth - 1)
    (key_hint, key), style = _leaf(r), r.randrange(4)
    one, two = {"a": (hint, value)}, {"a": (hint, value), "b": (other, second)}

    def union(*members: Typed) -> Typed:
        first, last = r.sample([member[0] for member in members], 2)
        return first | last, r.choice(members)[1]

    shapes: list[Callable[[], Typed]] = [
        lambda: (list[hint], [value] * r.randrange(3)),  # type: ignore[valid-type]
        lambda: (Sequence[hint], r.choice([list, tuple])([value])),  # type: ignore[valid-type]
        lambda: (deque[hint], deque([value])),  # type: ignore[valid-type]
        lambda: (tuple[hint, other], (value, second)),  # type: ignore[valid-type]
        lambda: (frozenset[key_hint], frozenset([key])),  # type: ignore[valid-type]
        lambda: (dict[str, hint], {"a": value}),  # type: ignore[valid-type]
        lambda: (dict[key_hint, hint], {key: value}),  # type: ignore[valid-type]
        lambda: (OrderedDict[str, hint], OrderedDict(a=value)),  # type: ignore[valid-type]
        lambda: _record(r, two, style),
        lambda: _record(r, one, style),
        lambda: union(_record(r, one, style), _record(r, two, style)),
        lambda: union((list[hint], [value]), (list[other], [second])),  # type: ignore[valid-type]
        lambda: union(_leaf(r), _leaf(r)),
        lambda: r.choice([(Any, value), (dict, {"a": value}), (hint, second)]),
    ]
    return r.choice(shapes)()


def is_same(sent: Any, got: Any) -> bool:
    """Whether two values are equal, and all their parts of the same class."""
    if type(sent) is int and type(got) is float:  # typing allows an int for a float
        return sent == got
    if type(sent) is not type(got) or sent != got:
        return False
    if dataclasses.is_dataclass(type(sent)) or isinstance(sent, pydantic.BaseModel):
        return is_same(vars(sent), vars(got))
    if isinstance(sent, dict):
        return is_same(list(sent.items()), list(got.items()))
    return not isinstance(sent, list | tuple | deque | frozenset) or all(map(is_same, sent, got))


def declare(app: kelpie.App, n: int, hint: Any) -> kelpie.Task[[str, Any], Any]:
    def take(way: str, x: Any) -> Any:
        os.write(1, f"{way} {n} {is_same(CASES[n][1], x)}\n".encode())
        return x

    take.__annotations__ |= {"x": hint, "return": hint}
    task: kelpie.Task[[str, Any], Any] = app.task(
        f"take{n}", queue=QUEUE, keep_result=True, max_attempts=1
    )(take)
    return task


_random = random.Random(SEED)
CASES = [typed(_random, 2) for _ in range(90)]
app = kelpie.App(request_timeout=120)
TASKS = [declare(app, n, hint) for n, (hint, _) in enumerate(CASES)]


@app.task(queue=QUEUE)
def add(numbers: list[int]) -> None:
    for n in numbers:
        kelpie.current_job().add(f"add{n}", TASKS[n].payload("add", CASES[n][1]))
