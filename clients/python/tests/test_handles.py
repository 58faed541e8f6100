"""Reschedule and retry, which must be the same on a node and in the Recorder."""

import asyncio
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone

import pytest

import kelpie
from kelpie.testing import Jobs, Recorder


@pytest.fixture(params=[Jobs, Recorder])
def helper(
    app: kelpie.App, binary: str, request: pytest.FixtureRequest
) -> Iterator[Jobs | Recorder]:
    with request.param(app) as helper:
        yield helper


def test_a_job_moves_by_its_business_id(app: kelpie.App, helper: Jobs | Recorder) -> None:
    handle, at = app.job("default", 17), datetime(2080, 1, 2, tzinfo=timezone.utc)

    @app.task(id=17, keep_result=True)
    def remind() -> None:
        with pytest.raises(kelpie.Conflict):
            handle.reschedule(delay=1)

    with pytest.raises(kelpie.JobGone):
        handle.reschedule(at=at)
    remind.enqueue()
    assert (handle.reschedule(at=at), handle.state()) == (at, "delayed")
    due = asyncio.run(handle.areschedule(delay=timedelta(days=2, hours=1)))
    assert (due - datetime.now(timezone.utc)).days == 2
    handle.reschedule(delay=-1)
    assert handle.state() == "waiting"
    helper.drain()
    with pytest.raises(kelpie.Conflict):
        handle.reschedule(at=at)
    with pytest.raises(ValueError, match="give one of them"):
        handle.reschedule(at=at, delay=0)
    with pytest.raises(ValueError, match="time zone"):
        handle.reschedule(at=datetime(2080, 1, 2))


def test_a_retry_gives_all_attempts_and_keeps_the_values(
    app: kelpie.App, helper: Jobs | Recorder
) -> None:
    runs: list[tuple[int, int]] = []

    @app.task(max_attempts=2)
    def fail() -> None:
        job = kelpie.current_job()
        runs.append((job.attempt, job.once("first", lambda: len(runs))))
        raise OSError

    handle = fail.enqueue()
    assert not handle.retry()
    helper.drain(raise_errors=False)
    assert asyncio.run(handle.aretry())
    helper.drain(raise_errors=False)
    assert runs == [(1, 0), (2, 0)] * 2
    with pytest.raises(kelpie.JobGone):
        app.job("default", "none").retry()


def test_a_job_whose_unique_key_is_taken_stays_dead(app: kelpie.App, jobs: Jobs) -> None:
    @app.task(unique="key")
    def fail() -> None:
        raise kelpie.Discard

    handle = fail.enqueue()
    jobs.drain(raise_errors=False)
    fail.enqueue()
    with pytest.raises(kelpie.Conflict):
        handle.retry()


def test_an_edit_repairs_and_moves_a_dead_job(app: kelpie.App, helper: Jobs | Recorder) -> None:
    @app.task(queue="mail", keep_result=True)
    def send(at: datetime) -> int:
        return at.year

    @app.task(queue="mial")
    def old() -> None:
        raise kelpie.Discard

    stale = app.enqueue("old", queue="mial", keep_result=True)
    helper.drain(raise_errors=False)
    payload = send.payload(datetime(2080, 1, 2, tzinfo=timezone.utc))
    handle = asyncio.run(stale.aedit(payload=payload, kind="send", priority=0, queue="mail"))
    assert (handle.queue, handle.id, handle.state()) == ("mail", stale.id, "dead")
    assert stale.state() == "dead"
    with pytest.raises(ValueError, match="empty"):
        handle.edit()
    with pytest.raises(kelpie.BadInput):
        handle.edit(priority=10)
    assert stale.retry()
    helper.drain()
    assert handle.result() == stale.result() == 2080
    with pytest.raises(kelpie.Conflict):
        handle.edit(priority=1)
    unique = app.enqueue("send", payload, unique="key", delay=3600)
    assert unique.edit(queue="mail").state() == "delayed"
    assert unique.cancel()


def test_a_copy_runs_again_and_keeps_its_type(app: kelpie.App, helper: Jobs | Recorder) -> None:
    @app.task(keep_result=True)
    def new_year(year: int) -> datetime:
        return datetime(year, 1, 1, tzinfo=timezone.utc)

    first = new_year.enqueue(2080)
    second = first.copy(queue="other")
    helper.drain()
    assert (second.id != first.id, second.queue, second.result()) == (True, "other", first.result())
    with pytest.raises(kelpie.Conflict, match="payload is deleted"):
        first.copy()
    third = asyncio.run(first.acopy(payload=new_year.payload(2081)))
    helper.drain()
    assert third.result().year == 2081
    with pytest.raises(kelpie.JobGone):
        app.job("default", "none").copy()


def test_an_edit_can_be_repeated_and_can_set_null(app: kelpie.App, jobs: Jobs) -> None:
    handle = app.enqueue("a", 1)
    for _ in range(2):
        assert handle.edit(payload=None, queue="other").queue == "other"
    assert [(job.queue, job.payload) for job in jobs.pending()] == [("other", None)]
