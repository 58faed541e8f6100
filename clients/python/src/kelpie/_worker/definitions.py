"""Holds the jobs of a poll against the options of their tasks."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from .._task import Handler

log = logging.getLogger("kelpie")

_DEFAULTS = {
    "timeout": "1800000ms",
    "backoff": "quadratic",
    "backoff_base": "1000ms",
    "backoff_max": "86400000ms",
}
_COMPARED = ("max_attempts", *_DEFAULTS)


class Definitions:
    """A job keeps its options. Only one attempt replaces the default attempts."""

    def __init__(self, handlers: Mapping[str, Handler]) -> None:
        self._handlers = handlers
        self._unwarned = {
            kind: defined
            for kind, handler in handlers.items()
            if (defined := {k: v for k, v in handler.fields.items() if k in _COMPARED})
        }

    def apply(self, job: dict[str, Any]) -> None:
        handler = self._handlers.get(job["kind"])
        if handler and handler.attempts_of(job["max_attempts"]) != job["max_attempts"]:
            job["max_attempts"], job["limited"] = 1, True  # a node before release 1.5 has not
        if defined := self._unwarned.get(job["kind"]):
            self._compare(job, defined)

    def _compare(self, job: dict[str, Any], defined: dict[str, Any]) -> None:
        actual = {"max_attempts": job["max_attempts"]}
        if "options" in job:  # since release 1.5
            actual |= _DEFAULTS | job["options"]
        differences = [
            f"{name} {actual[name]}, defined as {value}"
            for name, value in defined.items()
            if actual.get(name, value) != value
        ]
        if differences:
            del self._unwarned[job["kind"]]
            log.warning(
                "the definition of kind %s differs from job %s, which keeps its options: %s",
                *(job["kind"], job["id"], "; ".join(differences)),
            )
