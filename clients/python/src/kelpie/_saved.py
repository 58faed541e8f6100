"""The values and signals of a job, as one attempt reads and writes them."""

from __future__ import annotations

import contextlib
import copy
import inspect
import itertools
import logging
import math
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, NoReturn, TypeAlias

from ._attempt import OLD_NODE_PAUSE, RELEASED, STOPPED, snoozed
from ._check import change_of, warn
from ._codec import as_json, decoder, encode
from ._errors import APIError, BadInput, DecodeError, NotFound, TooLarge, Unavailable
from ._job import Discard, Job, await_stop, leave
from ._request import Duration, check_name, seconds
from ._transport import pause_after

log = logging.getLogger("kelpie")

Call: TypeAlias = Callable[[dict[str, Any], bool], dict[str, Any]]
"""Takes a request of POST /v1/lease/saved and whether it is the last try, and returns the answer.

It raises Unavailable if a repeat can help.
"""

MAX_SIZE = 64 << 10
_WARN_EVERY = 30


class Saved:
    """Its methods block. Several threads may call them."""

    _warned_at = -math.inf  # for all jobs of the process

    def __init__(self, job: Job, call: Call) -> None:
        self._job = job
        self._call = call
        self._lock = threading.Lock()  # saves reach Redis in the order of their numbers
        self._numbers = itertools.count(1)
        self._values: dict[str, Any] | None = None  # with the signals, after the first read
        self._signals: set[str] = set()
        self._waits: set[str] = set()
        self._onces: set[str] = set()

    def load(self, name: str, default: Any, as_type: Any) -> Any:
        values = self._read(name)
        if name in self._signals or name in self._waits:
            raise _used_twice(name)
        if name not in values:
            return default
        if as_type is None and default is not None and values[name] is not None:
            as_type = int | float if type(default) in (int, float) else type(default)
        return _decoded(name, values[name], as_type)

    def save(self, name: str, value: Any) -> None:
        job = self._job
        self._check_save(name)
        try:
            size, value = len(encode(value)), as_json(value)
        except Exception as error:
            raise Discard(f"the value of {name} is not JSON: {error}") from None
        if size > MAX_SIZE:
            raise Discard(f"the value of {name} is too large: {size} bytes, the limit is 64 KiB")
        if job._has_lost_programs():  # the handler may have taken their end for a success
            job.check()
        with self._lock:
            answer = self._send({"number": next(self._numbers), "name": name, "value": value})
            if self._values is not None:
                self._values[name] = value
        if is_new := answer.get("new", False):
            job._advance()
        job.check()
        if job.max_attempts == 1:
            return
        if release := STOPPED if answer.get("move") else job._move(is_new):
            leave(job, release, "the job moves, and goes on from its saved values")

    @contextlib.contextmanager
    def once(self, name: str) -> Iterator[None]:
        """Reserve a name. It is free again if its function fails."""
        self._job.check()
        self._check_save(name)
        if name in self._onces:
            raise Discard(f"the name {name} is in two calls of once: give each its own")
        self._onces.add(name)
        try:
            yield
        except BaseException:
            self._onces.remove(name)
            raise

    def save_result(self, name: str, result: Any, as_type: Any) -> Any:
        """Return the result of a `once` as later attempts will load it."""
        if inspect.iscoroutine(result):
            result.close()
            raise Discard(f"once {name} has an async function: use await job.aonce")
        self.save(name, result)
        loaded = _decoded(name, as_json(result), as_type)
        if as_type is None and (change := change_of(result, decoder(Any))):
            warn(f"once {name}: {change}; pass as_type")
        return loaded

    def wait_for(self, name: str, timeout: Duration, as_type: Any) -> Any:
        try:
            seconds(timeout)
        except TypeError as error:
            raise TypeError(f"the timeout of the wait for {name} {error}") from None
        values = self._read(name)
        if name not in values:
            self._job.check()
            leave(self._job, snoozed(timeout, signal=name), f"the job waits for the signal {name}")
        if name not in self._signals:
            raise _used_twice(name)
        return None if values[name] is None else _decoded(name, values[name], as_type)

    def _check_save(self, name: str) -> None:
        _check_name(name)
        if self._job._fields.get("adds_to"):
            raise Discard("a job with adds_to cannot save: a crash would lose the jobs it added")

    def _read(self, name: str) -> dict[str, Any]:
        _check_name(name)
        with self._lock:
            if self._values is None:
                answer = self._send({})
                self._signals = set(answer.get("signals") or ())
                self._waits = set(answer.get("waits") or ())
                self._values = dict(answer.get("saved") or {})
            return self._values

    def _send(self, request: dict[str, Any]) -> dict[str, Any]:
        """Repeat a call until a node answers. After a stop, try once more."""
        job = self._job
        while True:
            is_last = bool(job._stop)
            try:
                answer = self._call({"lease": job._fields["lease"], **request}, is_last)
                break
            except (BadInput, TooLarge) as error:
                what = f"save {request.get('name')}: "
                raise Discard(f"cannot {what}{error.detail.removeprefix(what)}") from None
            except APIError as error:
                self._snooze(error)
            except Unavailable:
                if is_last:
                    job.check()
                await_stop(job, pause_after([]))
        if answer["status"] != "ok":
            job.check()
            is_cancelled = answer["status"] == "cancelled"
            leave(job, RELEASED, "the job was cancelled" if is_cancelled else "its lease is lost")
        return answer

    def _snooze(self, error: APIError) -> NoReturn:
        self._job.check()
        if time.monotonic() - Saved._warned_at > _WARN_EVERY:
            Saved._warned_at = time.monotonic()
            why = "this needs a node of release 1.5" if isinstance(error, NotFound) else error
            log.warning("job %s is snoozed, since no node serves its values: %s", self._job.id, why)
        leave(self._job, snoozed(OLD_NODE_PAUSE), "no node serves the values of the job")


def _check_name(name: str) -> None:
    try:
        check_name("the name", name)
    except ValueError as error:
        raise Discard(str(error)) from None


def _used_twice(name: str) -> Discard:
    return Discard(f"the name {name} is used for both a value and a signal")


def _decoded(name: str, value: Any, as_type: Any) -> Any:
    try:
        return decoder(as_type or Any)(copy.deepcopy(value))  # the handler may change it
    except DecodeError as error:
        raise DecodeError(
            f"the saved value {name} does not fit its type: {error}; use a new name,"
            " or run kelpie dead retry --from-start"
        ) from None
