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
    """Warns once for each kind whose jobs have other options than its task."""

    def __init__(self, handlers: Mapping[str, Handler]) -> None:
        self._unwarned = {
            kind: defined
            for kind, handler in handlers.items()
            if (defined := {k: v for k, v in handler.fields.items() if k in _COMPARED})
        }

    def check(self, job: dict[str, Any]) -> None:
        if defined := self._unwarned.get(job["kind"]):
            self._compare(job, defined)

    def _compare(self, job: dict[str, Any], defined: dict[str, Any]) -> None:
        actual = {"max_attempts": job["max_attempts"], **_DEFAULTS, **job["options"]}
        differences = [
            f"{name} {actual[name]}, defined as {value}"
            for name, value in defined.items()
            if actual[name] != value
        ]
        if differences:
            del self._unwarned[job["kind"]]
            log.warning(
                "the definition of kind %s differs from job %s, which keeps its options: %s",
                *(job["kind"], job["id"], "; ".join(differences)),
            )
