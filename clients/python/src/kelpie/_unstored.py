"""The placeholder for a result of `once` that could not be stored.

Suppose that `job.once("render", render)` returns 1 MiB, which is more than a job can save, and that
the attempt fails later. The next attempt must not call `render` again, but the result is gone. So
`once` returns an `Unstored` object instead.

A handler that ignores the placeholder, or only passes it on, can still complete. Any use of the
placeholder as a value makes the job dead (failed for good), because the handler would otherwise go
on with a wrong value. Python offers no way to trap `is`, `type` and `isinstance`, so these three go
unnoticed.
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

# The special methods that count as a use. Binary operators also have a reflected form, as __radd__.
_BINARY = "add sub mul matmul truediv floordiv mod divmod pow lshift rshift and xor or"
_OTHERS = (
    "setattr delattr getitem setitem delitem contains len iter next reversed aiter anext call"
    " enter exit aenter aexit bool hash eq ne lt le gt ge neg pos abs invert round trunc floor ceil"
    " int float complex index str bytes format fspath reduce reduce_ex"
)


class Unstored:
    """Stands in for a lost result. Nearly every operation but `repr` and copying calls `use`."""

    __slots__ = ("__name", "__refuse")
    __name: str
    __refuse: Callable[[str], NoReturn]

    def __init__(self, name: str, refuse: Callable[[str], NoReturn]) -> None:
        """At a use, `refuse` is called with the text of the job's error, and must raise."""
        # A plain assignment would count as a use.
        object.__setattr__(self, "_Unstored__name", name)
        object.__setattr__(self, "_Unstored__refuse", refuse)

    def __repr__(self) -> str:
        return f"<the result of once {self.__name}, which was not stored>"

    def __copy__(self) -> Unstored:
        return self

    def __deepcopy__(self, memo: object) -> Unstored:
        return self

    def __getattribute__(self, name: str) -> Any:
        """Treat the reading of an attribute as a use, unless the name is a special one."""
        # The module json calls no special method of a value that it cannot encode. But it reads the
        # value's class for its TypeError, so that read reveals the use.
        if name == "__class__" and sys._getframe(1).f_code is _JSON_DEFAULT:
            Unstored.use(self)
        # Libraries look for names with two underscores in any value, so those are allowed.
        if not name.startswith(("__", "_Unstored__")):
            Unstored.use(self)
        return object.__getattribute__(self, name)

    def use(self, *_: object, **__: object) -> NoReturn:
        """Make the job dead. Within `probing`, only raise TypeError."""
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
    """Within this block, the use of a placeholder raises TypeError and does not harm the job.

    Kelpie needs this when it encodes the result of a `once`, which may contain a placeholder.
    """
    token = _is_probing.set(True)
    try:
        yield
    finally:
        _is_probing.reset(token)
