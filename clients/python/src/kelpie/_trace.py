"""Connects the trace of a job to the trace of the code that has enqueued it.

An enqueue stores the current span as a W3C `traceparent` with the job, and the worker makes that
the parent of the handler's spans. OpenTelemetry is used only if the application has imported it, so
the package does not depend on it. Without it, a job still passes its own `traceparent` on to the
jobs that it enqueues.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator
from functools import cache
from typing import Any

from ._job import running
from ._warnings import log, take_turn


@cache
def _propagator() -> Any:
    module = importlib.import_module("opentelemetry.trace.propagation.tracecontext")
    return module.TraceContextTextMapPropagator()


def is_traced() -> bool:
    return "opentelemetry.trace" in sys.modules


def current_traceparent() -> str | None:
    """Return the trace context of the current span. Without a span, use the running job's."""
    carrier: dict[str, str] = {}
    if is_traced():
        with _optional():
            _propagator().inject(carrier)
    job = running.get()
    return carrier.get("traceparent") or (job.traceparent if job else None)


@contextlib.contextmanager
def parent_span(traceparent: str) -> Iterator[None]:
    """Make new spans children of `traceparent`. Call it only if `is_traced` returns True."""
    with contextlib.ExitStack() as stack:
        with _optional():
            context = importlib.import_module("opentelemetry.context")
            token = context.attach(_propagator().extract({"traceparent": traceparent}))
            stack.callback(context.detach, token)
        yield


@contextlib.contextmanager
def _optional() -> Iterator[None]:
    """Log and swallow an error of tracing, because it must fail neither an enqueue nor a job."""
    try:
        yield
    except Exception:
        if take_turn("trace"):
            log.warning("cannot pass on the trace context", exc_info=True)
