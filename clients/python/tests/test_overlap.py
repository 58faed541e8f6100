"""The option of a drain that runs a stale attempt beside each attempt."""

import asyncio
import threading
import time

import pytest

import kelpie
from kelpie.testing import Recorder


@pytest.mark.parametrize("kind", ["plain", "on_loop"])
@pytest.mark.parametrize("is_async", [False, True])
def test_look_then_act_is_caught(app: kelpie.App, kind: str, is_async: bool) -> None:
    booked: list[int] = []

    @app.task
    def plain(order: int) -> None:
        if order not in booked:
            time.sleep(0.005)
            booked.append(order)

    @app.task
    async def on_loop(order: int) -> None:
        if order not in booked:
            await asyncio.sleep(0.005)
            booked.append(order)

    with Recorder(app) as recorder:
        for order in range(20):
            app.enqueue(kind, {"order": order})
        asyncio.run(recorder.adrain(overlap=True)) if is_async else recorder.drain(overlap=True)
    assert booked == sorted([*range(20)] * 2)


def test_a_lock_a_key_and_one_attempt_are_safe(app: kelpie.App) -> None:
    done: list[str] = []
    lock = threading.Lock()

    @app.task(max_attempts=1)
    def mail() -> None:
        done.append("mail")

    @app.task
    def book() -> None:
        with lock:
            if not done:
                time.sleep(0.005)
                done.append("book")
        mail.options(idempotency_key="k").enqueue()

    with Recorder(app) as recorder:
        book.enqueue()
        recorder.drain(overlap=True)
    assert done == ["book", "mail"]


@pytest.mark.parametrize("stale_fails", [False, True])
def test_only_the_higher_fence_counts(app: kelpie.App, stale_fails: bool) -> None:
    fences = []

    @app.task(keep_result=True)
    def charge() -> int:
        job = kelpie.current_job()
        fences.append(job.fence)
        job.log(str(job.fence))
        if stale_fails and job.fence == 1:
            raise kelpie.Discard
        return job.once("fence", lambda: job.fence)

    with Recorder(app) as recorder:
        charge.enqueue()
        recorder.drain(overlap=True)
    (job,) = recorder.jobs
    assert sorted(fences) == [1, 2]
    assert (job.result, job.saved, job.log, job.errors) == (2, {"fence": 2}, ["2"], [])
