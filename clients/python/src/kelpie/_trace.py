"""Passes trace context on. It uses OpenTelemetry only if the application has imported it."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator
from functools import cache
from typing import Any

from ._job import running


@cache
def _propagator() -> Any:
    module = importlib.import_module("opentelemetry.trace.propagation.tracecontext")
    return module.TraceContextTextMapPropagator()


def is_traced() -> bool:
    return "opentelemetry.trace" in sys.modules


def current_traceparent() -> str | None:
    """Return the context of the current span, or else that of the current job."""
    carrier: dict[str, str] = {}
    if is_traced():
        _propagator().inject(carrier)
    job = running.get()
    return carrier.get("traceparent") or (job.traceparent if job else None)


@contextlib.contextmanager
def parent_span(traceparent: str) -> Iterator[None]:
    """Make new spans children of `traceparent`. It needs `is_traced`."""
    context = importlib.import_module("opentelemetry.context")
    token = context.attach(_propagator().extract({"traceparent": traceparent}))
    try:
        yield
    finally:
        context.detach(token)
