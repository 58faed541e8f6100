"""A program for any release finds its names and signatures in this one."""

import ast

import pytest
from public_api import breaks, list_api, read_package, released_lines


def test_the_api_of_each_release_stays() -> None:
    released = released_lines()
    assert "App class" in released
    assert breaks(released, list_api(read_package())) == []


SAMPLE = """
__all__ = ["App", "Delay", "Gone", "Info", "Options", "current"]
Delay: TypeAlias = float | timedelta
Names: TypeAlias = str | list[str]
def current(names: Names) -> App: ...
class _Base(Exception):
    def __init__(self, key: str) -> None:
        self.key = key
class Gone(_Base): ...
class Options(TypedDict, total=False):
    order: Literal["strict", "loose"]
@dataclass
class Info:
    state: str
class App:
    @overload
    def task(self, fn: F, /) -> Task: ...
    @overload
    def task(self) -> Decorator: ...
    def enqueue(self, kind: str, delay: int | None = None, *, tries: int = 3) -> Handle: ...
    async def wait(self, **options: Any) -> None: ...
    @property
    def name(self) -> str: ...
    def _send(self) -> None: ...
"""


def breaks_of(old: str, new: str) -> list[str]:
    assert SAMPLE.count(old) == 1
    before, after = ({"__init__": ast.parse(s)} for s in (SAMPLE, SAMPLE.replace(old, new)))
    return breaks(list_api(before), list_api(after))


@pytest.mark.parametrize(
    ("old", "new", "broken"),
    [
        (', "current"', "", "current("),
        ("float | timedelta", "timedelta", "Delay ="),
        ("str | list[str]", "str", "Names ="),
        ("self.key =", "self.name =", "Gone.key"),
        ("_Base(Exception)", "_Base", "Gone is Exception"),
        (", total=False", "", "Options has total=False"),
        ("order:", "sequence:", "Options.order"),
        (', "loose"', "", "Options.order"),
        ("    order:", "    id: Required[str]\n    order:", "Options.id"),
        ("state: str", "state: str | None", "Info.state"),
        ("state: str", "state: str\n    age: int", "Info.__init__"),
        ("state: str", "state: str\n    age: int = field(repr=False)", "Info.__init__"),
        ("task(self)", "other(self)", "App.task(self)"),
        ("def enqueue", "def add", "App.enqueue"),
        ("kind: str", "name: str", "App.enqueue"),
        ("kind: str", "kind: bytes", "App.enqueue"),
        ("kind: str", "kind: str, /", "App.enqueue"),
        ("kind: str", "kind: str, queue: str = ''", "App.enqueue"),
        ("delay: int | None = None, *", "*, delay: int | None = None", "App.enqueue"),
        (", *, tries: int = 3", "", "App.enqueue"),
        ("tries: int = 3", "tries: int", "App.enqueue"),
        ("tries: int = 3", "tries: int = 3, queue: str", "App.enqueue"),
        ("-> Handle", "-> str", "App.enqueue"),
        ("async def", "def", "App.wait"),
        (", **options: Any", "", "App.wait"),
        ("    @property\n", "", "App.name"),
    ],
)
def test_a_breaking_change_is_found(old: str, new: str, broken: str) -> None:
    assert breaks_of(old, new)[0].startswith(broken)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"current"]', '"current", "more"]\ndef more(n: int) -> None: ...'),
        ("float | timedelta", "float | str | timedelta"),
        ("self.key = key", "self.key, self.age = key, 0"),
        ('"loose"]', '"loose", "none"]\n    id: str'),
        ("state: str", "state: str\n    age: int = 0"),
        ("kind: str", "kind: str | Kind"),
        ("kind: str", "kind: str = ''"),
        ("*, tries: int = 3", "tries: int = 3, queue: str = '', **more: Any"),
        ("def _send(self)", "def send(self, n: int)"),
    ],
)
def test_an_addition_breaks_nothing(old: str, new: str) -> None:
    assert breaks_of(old, new) == []
