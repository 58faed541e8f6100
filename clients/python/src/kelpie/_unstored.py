"""The placeholder for a result of `once` that could not be stored.

A handler may pass it on, or ignore it. Each use of it makes the job dead, since the handler would
go on with a wrong value. Python cannot trap `is`, `type` and `isinstance`.
"""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, NoReturn

_is_probing: ContextVar[bool] = ContextVar("kelpie.probing", default=False)
_JSON_DEFAULT = json.JSONEncoder.default.__code__

_BINARY = "add sub mul matmul truediv floordiv mod divmod pow lshift rshift and xor or"
_OTHERS = (
    "setattr delattr getitem setitem delitem contains len iter next reversed aiter anext call"
    " enter exit aenter aexit bool hash eq ne lt le gt ge neg pos abs invert round trunc floor ceil"
    " int float complex index str bytes format fspath reduce reduce_ex"
)


class Unstored:
    __slots__ = ("__name", "__refuse")
    __name: str
    __refuse: Callable[[str], NoReturn]

    def __init__(self, name: str, refuse: Callable[[str], NoReturn]) -> None:
        """`refuse` gets the error of the job, and raises it."""
        object.__setattr__(self, "_Unstored__name", name)
        object.__setattr__(self, "_Unstored__refuse", refuse)

    def __repr__(self) -> str:
        return f"<the result of once {self.__name}, which was not stored>"

    def __copy__(self) -> Unstored:
        return self

    def __deepcopy__(self, memo: object) -> Unstored:
        return self

    def __getattribute__(self, name: str) -> Any:
        # The module json has no hook. It asks for the class of a value just before it refuses it.
        if name == "__class__" and sys._getframe(1).f_code is _JSON_DEFAULT:
            Unstored.use(self)
        if not name.startswith(("__", "_Unstored__")):  # libraries look for such names in any value
            Unstored.use(self)
        return object.__getattribute__(self, name)

    def use(self, *_: object, **__: object) -> NoReturn:
        if _is_probing.get():
            raise TypeError(f"it contains the result of once {self.__name}, which was not stored")
        self.__refuse(
            f"the handler uses the result of once {self.__name}, which was too large or not JSON"
            " and so was not stored: return a small JSON value, such as a key; to let this job go"
            " on, save a value under that name before the once"
        )


for _name in (*_OTHERS.split(), *_BINARY.split(), *(f"r{one}" for one in _BINARY.split())):
    setattr(Unstored, f"__{_name}__", Unstored.use)


@contextlib.contextmanager
def probing() -> Iterator[None]:
    """In this block a use raises TypeError, and does the job no harm."""
    token = _is_probing.set(True)
    try:
        yield
    finally:
        _is_probing.reset(token)
