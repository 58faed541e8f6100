"""Saved values and signals, through the test helper."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator

import pytest

import kelpie
from kelpie.testing import Recorder


@pytest.mark.parametrize("kind", ["plain", "on_loop"])
def test_a_job_waits_moves_and_goes_on_without_an_error(app: kelpie.App, kind: str) -> None:
    done: list[object] = []
    returns: list[str] = []

    @app.middleware
    def count(job: kelpie.Job) -> Iterator[None]:
        yield
        returns.append(job.id)

    async def pay() -> None:
        done.append("paid")

    @app.task
    def plain() -> None:
        job = kelpie.current_job()
        job.once("charge", lambda: done.append("paid"))
        with contextlib.suppress(Exception):
            by = job.wait_for("approved", 60)
        for item in range(job.load("item", 0), 3):
            done.append((by, item))
            with contextlib.suppress(Exception):
                job.save("item", item + 1)

    @app.task
    async def on_loop() -> None:
        job = kelpie.current_job()
        await job.aonce("charge", pay)
        by = await job.async_wait_for("approved", 60)
        for item in range(await job.aload("item", 0), 3):
            done.append((by, item))
            await job.asave("item", item + 1)

    with Recorder(app) as recorder:
        handle, job = app.enqueue(kind), recorder.jobs[0]
        recorder.drain()
        assert (job.state, job.waits_for) == ("delayed", "approved")
        handle.signal("approved", "ada")
        with pytest.raises(kelpie.Conflict):
            handle.signal("approved", "bob")
        recorder.drain(interrupt_at=2)
        assert (job.state, job.saved) == ("waiting", {"charge": None, "item": 2})
        recorder.drain()
    assert (job.state, job.errors, job.interruptions, len(returns)) == ("completed", [], 1, 3)
    assert done == ["paid", ("ada", 0), ("ada", 1), ("ada", 2)]


def test_a_wait_times_out_also_if_its_handler_catches_it(app: kelpie.App) -> None:
    @app.task(keep_result=True)
    def ask() -> list[object]:
        with contextlib.suppress(BaseException):
            return [kelpie.current_job().wait_for("approved", 60)]
        return []

    with Recorder(app) as recorder:
        handle = ask.enqueue()
        recorder.drain()
        recorder.time_out_waits()
        recorder.drain()
        assert handle.result() == [None]


@pytest.mark.parametrize(
    ("call", "error", "cause"),
    [
        (lambda job: job.save("a b", 1), kelpie.Discard, "must be 1 to 100"),
        (lambda job: job.save("a", object()), kelpie.Discard, "not JSON"),
        (lambda job: job.save("a", "x" * 65536), kelpie.Discard, "too large"),
        (lambda job: [job.once("a", int), job.once("a", int)], kelpie.Discard, "two calls"),
        (lambda job: [job.save("a", 1), job.wait_for("a", 1)], kelpie.Discard, "and a signal"),
        (lambda job: job.once("a", lambda: asyncio.sleep(0)), kelpie.Discard, "aonce"),
        (lambda job: job.wait_for("a", "72h"), TypeError, "timeout of the wait for a"),
        (lambda job: [job.save("a", "x"), job.load("a", 0)], kelpie.DecodeError, "--from-start"),
    ],
)
def test_bad_input(
    app: kelpie.App, call: Callable[[kelpie.Job], object], error: type[Exception], cause: str
) -> None:
    app.task("bad")(lambda: call(kelpie.current_job()))
    with Recorder(app) as recorder:
        app.enqueue("bad")
        with pytest.raises(error, match=cause):
            recorder.drain()
