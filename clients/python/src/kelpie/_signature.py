"""Translates between the calls of a task's function and the payloads of its jobs.

For `def resize(file: str, at: date)`, the call `resize.enqueue("a.jpg", at=day)` becomes the
payload `{"file": "a.jpg", "at": "2030-01-02"}`. The worker converts that payload back by the
annotations, and a caller who waits converts the result in the same way.

The arguments are checked at the enqueue, so that a mistake raises an error in the caller instead of
making a dead job later. An argument that would merely arrive as another type gives one warning.
"""

from __future__ import annotations

import functools
import inspect
import logging
import sys
import typing
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from ._check import cause_of, change_of, change_without_loss, is_plain, resolve_all, warn
from ._codec import Decoder, as_json, decoder, encode, object_decoder
from ._digits import decode_exactly
from ._errors import DecodeError
from ._loss import LostData, refuse_loss_in_json

log = logging.getLogger("kelpie")

_RESULT = "return"  # no parameter has this name
_AT_RUN_TIME = "its module must have the names in its annotations at run time"


class Signature:
    """The parameters and the result type of one task.

    Each annotation is read at its first use, because it may name a class that is defined later.
    """

    def __init__(self, fn: Callable[..., Any], kind: str) -> None:
        self._fn = fn
        self._kind = kind
        self._signature = _signature(fn)
        self._named = dict(self._signature.parameters)
        self._rest: str | None = None  # the name of **kwargs
        for p in self._signature.parameters.values():
            if p.kind in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL):
                raise TypeError(f"task {kind}: a payload names its arguments, so {p} is impossible")
            if p.kind is p.VAR_KEYWORD:
                self._rest = self._named.pop(p.name).name
        self._required = {name for name, p in self._named.items() if p.default is p.empty}
        self._positional = [name for name, p in self._named.items() if p.kind is not p.KEYWORD_ONLY]
        self._hints: dict[str, Any] = {}
        self._decoders: dict[str, Decoder] = {}
        self._warned: set[str] = set()

    def payload(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Return the payload for the arguments of a call, after checking each argument."""
        payload = self._bind(args, kwargs)
        for name, value in payload.items():
            if not (type(value) is self._hints.get(name) and is_plain(value)):
                self._check_argument(name, value)
        return payload

    def _bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Name the arguments, in the order of the parameters, so equal calls give equal JSON."""
        given = dict(zip(self._positional, args, strict=False), **kwargs)
        has_all = len(given) == len(args) + len(kwargs)
        if has_all and self._required <= given.keys() <= self._named.keys():  # `bind` is slow
            return {name: given[name] for name in self._named if name in given}
        try:
            payload = self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise TypeError(f"task {self._kind}: {error}") from None
        if self._rest:
            payload.update(payload.pop(self._rest, {}))
        return payload

    def check_payload(self, payload: Any) -> None:
        """Check a payload that the user may have built by hand."""
        fields = payload
        if not isinstance(payload, dict):
            refuse_loss_in_json(f"task {self._kind}: the payload", payload)
            fields = as_json(payload)
        if not isinstance(fields, dict | None):
            raise TypeError(f"task {self._kind}: a payload must name the arguments")
        self.payload((), fields or {})

    def warn_of_payload(self, payload: Any) -> None:
        """Like `check_payload`, but only warn of a misfit: the job may be for another program."""
        try:
            self.check_payload(payload)
        except LostData:
            raise
        except TypeError as error:
            refuse_loss_in_json(f"task {self._kind}: the payload", payload)
            self._warn_once("", str(error))

    def _check_argument(self, name: str, value: Any) -> None:
        parameter = name if name in self._named else self._rest or name
        where = f"task {self._kind}: argument {name}"
        try:
            change = change_without_loss(where, value, self._decoder(parameter))
        except LostData:
            raise
        except NameError as error:  # the name may still exist in the worker
            refuse_loss_in_json(where, value)
            change = f"it cannot be checked: {error}; {_AT_RUN_TIME}"
        except Exception as error:
            raise refusal(where, value, error) from error
        if change:
            self._warn_once(parameter, f"{where}: {change}")

    def _warn_once(self, parameter: str, text: str) -> None:
        if parameter not in self._warned:
            warn(text)  # it raises each time if warnings are errors
            self._warned.add(parameter)

    def check_result(self, result: Any) -> None:
        """Log once if a result will not arrive as it is. The job is done, so it must not fail."""
        if _RESULT in self._warned:
            return
        try:
            change = change_of(result, self._decoder(_RESULT))
        except Exception as error:
            change = f"it does not fit the annotation: {cause_of(error)}"
        if change:
            self._warned.add(_RESULT)
            log.warning("task %s: its result: %s", self._kind, change)

    def decode_arguments(self, payload: Any, digits: Any) -> Any:
        return decode_exactly(self._arguments_decoder, payload, digits)

    def decode_result(self, result: Any) -> Any:
        try:
            return self._decoder(_RESULT)(result)
        except NameError as error:
            raise self._unknown_name(error) from None
        except DecodeError as error:
            raise DecodeError(f"the result does not fit task {self._kind}: {error}") from None

    def resolve(self) -> None:
        """Read all annotations. Raise TypeError if no job can run, and log if some may fail."""
        self._arguments_decoder  # noqa: B018
        for name in *self._signature.parameters, _RESULT:
            try:
                resolve_all(self._hint(name))
            except Exception as error:
                what = "its result" if name == _RESULT else f"argument {name}"
                text = "task %s: %s cannot be decoded: %s; %s"
                log.warning(text, self._kind, what, error, _AT_RUN_TIME)

    @functools.cached_property
    def _arguments_decoder(self) -> Decoder:
        try:
            rest = self._decoder(self._rest) if self._rest else _unknown_argument
            hints = {name: self._hint(name) for name in self._named}
        except NameError as error:
            raise self._unknown_name(error) from None
        return object_decoder(hints, self._required, rest)

    def _decoder(self, name: str) -> Decoder:
        if name not in self._decoders:
            self._decoders[name] = decoder(hint := self._hint(name))
            if name in self._named:
                self._hints[name] = hint
        return self._decoders[name]

    def _hint(self, name: str) -> Any:
        p = self._signature.parameters.get(name)
        annotation = p.annotation if p else self._signature.return_annotation
        if annotation is inspect.Parameter.empty:
            return Any
        names = getattr(inspect.unwrap(self._fn), "__globals__", {})
        holder = SimpleNamespace(__annotations__={"hint": annotation})
        hint = typing.get_type_hints(holder, names)["hint"]
        return typing.Optional[hint] if p and p.default is None else hint  # noqa: UP045

    def _unknown_name(self, error: NameError) -> TypeError:
        return TypeError(f"task {self._kind}: {error}; {_AT_RUN_TIME}")


def _signature(fn: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):  # an annotation may name a class that comes later
        import annotationlib

        return inspect.signature(fn, annotation_format=annotationlib.Format.FORWARDREF)
    return inspect.signature(fn)


def _unknown_argument(value: Any) -> Any:
    raise DecodeError("the task has no such argument")


def refusal(where: str, value: Any, error: Exception) -> Exception:
    """Return the error for a value that cannot be encoded, or does not fit its annotation."""
    try:
        encode(value)
    except ValueError as cause:
        return ValueError(f"{where}: {cause}")
    except TypeError as cause:
        return TypeError(f"{where}: {cause}")
    return TypeError(f"{where} does not fit its annotation: {cause_of(error)}")
