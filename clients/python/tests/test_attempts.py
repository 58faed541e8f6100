"""Handlers, hooks and traces, through the test helper."""

import asyncio
import contextlib
import json
import threading
from collections.abc import AsyncIterator, Iterator
from datetime import date
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider

import kelpie
from kelpie._attempt import Outcome, run
from kelpie._ending import stop
from kelpie.testing import Recorder


def new_job(**fields: Any) -> kelpie.Job:
    usual = {"id": "1", "kind": "a", "lease": "l", "attempt": 1, "max_attempts": 3}
    return kelpie.Job(usual | fields, lambda *_: None, lambda _: {})


def attempt(value: object, job: kelpie.Job | None = None) -> Outcome:
    """Run a handler that returns or raises the value."""
    app = kelpie.App()

    @app.task(keep_result=True)
    def a(n: int = 0) -> object:
        if isinstance(value, BaseException):
            raise value
        return value

    return run(app._hooks, app._handlers["a"], job or new_job())


class Unprintable(Exception):
    def __str__(self) -> str:
        raise RuntimeError


@pytest.mark.parametrize(
    ("value", "outcome", "after", "error"),
    [
        (ValueError("boom"), "failed", None, "ValueError: boom\n\nTraceback"),
        (ValueError("\ud800" * 10_000), "failed", None, "ValueError: \ud800"),
        (Unprintable(), "failed", None, "Unprintable\n"),
        (SystemExit(1), "failed", None, "SystemExit: 1"),
        (kelpie.DecodeError("of another job"), "failed", None, "DecodeError"),
        (kelpie.Discard("boom"), "dead", None, "Discard: boom"),
        (kelpie.RetryIn(-1), "failed", "0ms", "RetryIn"),
        (kelpie.Snooze(float("inf")), "snoozed", "3153600000000ms", ""),
        (float("nan"), "dead", None, "Discard: the result is not JSON"),
        ("é" * (32 << 10), "dead", None, "Discard: the result is too large: 65538 bytes"),
        ("x" * ((64 << 10) - 2), "completed", None, ""),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_the_outcome(value: object, outcome: str, after: str | None, error: str) -> None:
    settlement = json.loads((attempt(value).settlement or b"").decode())
    assert (settlement["outcome"], settlement.get("after")) == (outcome, after)
    assert settlement.get("error", "").startswith(error)
    assert len(settlement.get("error", "")) < 4096


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"payload_base64": ""}, ""),
        ({"payload": None}, ""),
        ({"payload": {"n": 1}, "payload_base64": "IHsibiI6MX0="}, ""),
        ({"payload_base64": "/w=="}, "it is not JSON"),
        ({"payload": [1]}, "expected dict, got list"),
        ({"payload": {"n": "1"}}, "n: expected int, got str"),
        ({"payload": {"m": 1}}, "m: the task has no such argument"),
    ],
)
def test_the_payload(fields: dict[str, Any], error: str) -> None:
    settlement = json.loads(attempt(None, new_job(**fields)).settlement or b"")
    assert settlement["outcome"] == ("dead" if error else "completed")
    assert error in settlement.get("error", "")


def test_a_stop_wakes_the_handler_and_is_no_failure() -> None:
    job = new_job()
    threading.Thread(target=stop, args=(job, "cancelled")).start()
    for call in job.sleep, job.progress:
        with pytest.raises(kelpie.Stopped, match="cancelled"):
            call(3600)
    assert attempt(OSError("caused by the stop"), job) == Outcome(None)
    assert attempt("an early return", job) == Outcome(None)


def test_a_handler_that_never_saw_its_stop_has_done_its_work() -> None:
    job = new_job()
    stop(job, "the worker stops")
    assert attempt(1, job).settlement == b'{"outcome":"completed","result":1}'


def test_a_drain_retries_converts_and_records(app: kelpie.App) -> None:
    @app.task(keep_result=True)
    def flaky(day: date) -> date:
        job = kelpie.current_job()
        job.log(f"attempt {job.attempt}")
        job.progress(400, "almost")
        if job.attempt == 1:
            raise OSError
        return day.replace(day=job.attempt)

    with Recorder(app) as recorder:
        handle = flaky.enqueue(date(2030, 1, 9))
        with pytest.raises(TimeoutError, match="drain"):
            handle.result()
        recorder.drain()
    job = recorder.jobs[0]
    assert handle.result() == date(2030, 1, 2)
    assert (job.log, job.progress) == (["attempt 1", "attempt 2"], (100, "almost"))


def test_a_drain_raises_the_error_of_a_dead_job(app: kelpie.App) -> None:
    @app.task(keep_result=True)
    async def broken() -> None:
        raise KeyError("a")

    with Recorder(app) as recorder:
        _, second = app.enqueue_many([broken.request()] * 2)
        with pytest.raises(KeyError):
            recorder.drain()
        asyncio.run(recorder.adrain(raise_errors=False))
    assert [len(job.errors) for job in recorder.jobs] == [3, 3]
    with pytest.raises(kelpie.JobDead, match="KeyError"):
        second.result()


def test_a_drain_ends_although_jobs_come_again(app: kelpie.App) -> None:
    @app.task
    def again() -> None:
        app.enqueue("again", delay=1)
        raise kelpie.Snooze(1)

    with Recorder(app) as recorder:
        again.enqueue()
        app.enqueue("foreign")
        assert again.enqueue().cancel()
        app.set_schedule("a/b", "@daily", again.request(), zone="UTC")
        recorder.drain()
    assert [job.state for job in recorder.jobs] == ["delayed", "waiting", "cancelled", "delayed"]
    assert recorder.schedules["a/b"]["zone"] == "UTC"


@pytest.mark.parametrize(
    ("kind", "order"), [("plain", "async sync job"), ("coroutine", "sync async job")]
)
def test_hooks_run_in_order(app: kelpie.App, kind: str, order: str) -> None:
    seen: list[str] = []

    @app.lifespan
    async def life() -> AsyncIterator[None]:
        seen.append("open")
        yield
        seen.append("close")

    @app.middleware
    @contextlib.contextmanager
    def first(job: kelpie.Job) -> Iterator[None]:
        seen.append("sync")
        yield

    @app.middleware
    async def second(job: kelpie.Job) -> AsyncIterator[None]:
        seen.append("async")
        yield

    @app.on_error
    def broken_hook(job: kelpie.Job, error: BaseException) -> None:
        raise OSError

    @app.on_error
    async def report(job: kelpie.Job, error: BaseException) -> None:
        seen.append(f"{error}:{kelpie.current_job() is job}")

    @app.task
    def plain() -> None:
        seen.append("job")
        raise ValueError("boom")

    @app.task
    async def coroutine() -> None:
        plain()

    with Recorder(app) as recorder:
        app.enqueue(kind, max_attempts=1)
        recorder.drain(raise_errors=False)
    assert " ".join(seen) == f"open {order} boom:True close"


def test_a_middleware_can_change_the_outcome(app: kelpie.App) -> None:
    @app.middleware
    def translate(job: kelpie.Job) -> Iterator[None]:
        try:
            yield
        except KeyError as error:
            raise kelpie.Discard from error
        except OSError:
            pass

    @app.task
    def fail(is_final: bool) -> None:
        raise KeyError if is_final else OSError

    with Recorder(app) as recorder:
        app.enqueue_many(map(fail.request, [True, False]))
        recorder.drain(raise_errors=False)
    assert [(job.state, len(job.errors)) for job in recorder.jobs] == [
        ("dead", 1),
        ("completed", 0),
    ]


def test_a_trace_goes_through_a_job(app: kelpie.App) -> None:
    tracer = TracerProvider().get_tracer("test")

    @app.task(keep_result=True)
    def traced() -> int:
        with tracer.start_as_current_span("inner") as span:
            app.enqueue("next")
            return span.get_span_context().span_id

    with Recorder(app) as recorder:
        with tracer.start_as_current_span("outer") as outer:
            handle = asyncio.run(traced.aenqueue())
        recorder.drain()
    trace = outer.get_span_context().trace_id
    assert f"-{trace:032x}-{handle.result():016x}-" in str(recorder.jobs[1].traceparent)


@pytest.mark.parametrize("value", [None, {"n": 1, "hold_group": "1ms"}, kelpie.Snooze(5)])
@pytest.mark.parametrize(
    ("group", "holds", "sent"),
    [
        ("t1", [30, 1.5], "30000ms"),
        ("t1", [float("inf")], "86400000ms"),
        ("t1", [0, -1, float("nan")], None),
        (None, [30], None),
    ],
)
def test_a_hold_goes_with_any_outcome(
    value: object, group: str | None, holds: list[float], sent: str | None
) -> None:
    job = new_job(group=group)
    for hold in holds:
        job.hold_group(hold)
    settlement = attempt(value, job).settlement or b""
    assert json.loads(settlement).get("hold_group") == sent


def test_the_recorder_has_group_order_and_hold() -> None:
    app = kelpie.App()

    @app.task(group="t1", order="strict", keep_result=True)
    async def book() -> list[str | None]:
        job = kelpie.current_job()
        job.hold_group(30)
        return [job.group, job.order]

    with Recorder(app) as recorder:
        book.enqueue()
        book.options(group=None, order=None).enqueue()
        recorder.drain()
    first, second = recorder.jobs
    assert first.options == {"group": "t1", "order": "strict", "await": True}
    assert (first.result, first.hold) == (["t1", "strict"], 30)
    assert (second.result, second.hold) == ([None, None], 0)
