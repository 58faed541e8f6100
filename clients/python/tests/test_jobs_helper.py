"""kelpie.testing.Jobs, on the real server."""

import asyncio
import os
import sqlite3
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

import kelpie
from kelpie import Step
from kelpie._testing import server
from kelpie.testing import Jobs, RecordedJob


def summary(jobs: list[RecordedJob]) -> list[tuple[str, str]]:
    return [(job.step or job.kind, job.state) for job in jobs]


@pytest.mark.parametrize("has_async_hook", [False, True])
def test_handlers_run_in_the_thread_of_the_test(
    app: kelpie.App, jobs: Jobs, has_async_hook: bool
) -> None:
    loops = []

    @app.lifespan
    async def pools() -> AsyncIterator[None]:
        loops.append(asyncio.get_running_loop())
        yield

    async def around(job: kelpie.Job) -> AsyncIterator[None]:
        yield

    if has_async_hook:
        app.middleware(around)

    @app.task(keep_result=True)
    def echo() -> int:  # kelpie dev has a sample of this name
        asyncio.run(asyncio.sleep(0))
        return threading.get_ident()

    @app.task(queue="other", keep_result=True)
    async def awaiting() -> int:
        assert loops == [asyncio.get_running_loop()]
        await echo.aenqueue()
        return threading.get_ident()

    handles = echo.enqueue(), awaiting.enqueue()
    with pytest.raises(TimeoutError, match=r"call drain\(\) first"):
        handles[0].result()
    assert [job.result for job in jobs.drain()] == [threading.get_ident()] * 3
    assert [handle.result() for handle in handles] == [threading.get_ident()] * 2


def test_delays_backoffs_and_holds_take_no_time(app: kelpie.App, jobs: Jobs) -> None:
    @app.task(backoff_base=3600, max_attempts=15, group="a", order="strict")
    def flaky(n: int) -> None:
        job = kelpie.current_job()
        job.hold_group(3600)
        if job.attempt < 15:
            raise kelpie.RetryIn(3600) if job.attempt == 1 else OSError()

    flaky.options(delay=3600).enqueue(1)
    flaky.options(group="b").enqueue(2)
    ran = [(job.state, len(job.errors), job.hold) for job in jobs.drain()]
    assert ran == [("completed", 14, 3600)] * 2


@pytest.mark.parametrize("snooze", [0, 3600])
def test_tasks_that_never_end_run_once_in_each_drain(
    app: kelpie.App, jobs: Jobs, snooze: int
) -> None:
    calls = []

    @app.task
    def poll() -> None:
        calls.append("poll")
        raise kelpie.Snooze(snooze)

    @app.task
    def repeat() -> None:
        calls.append("repeat")
        repeat.options(delay=3600).enqueue()

    poll.enqueue(), repeat.enqueue()
    for n in 1, 2:
        jobs.drain()
        assert sorted(calls) == ["poll"] * n + ["repeat"] * n
        assert len(jobs.pending()) == 2


def test_a_drain_has_a_limit(app: kelpie.App, jobs: Jobs) -> None:
    @app.task
    def again() -> None:
        again.enqueue()

    again.enqueue()
    with pytest.raises(kelpie.KelpieError, match="still wait after 5 attempts"):
        jobs.drain(limit=5)
    assert summary(jobs.pending()) == [("again", "waiting")]


def test_a_whole_flow(app: kelpie.App, jobs: Jobs) -> None:
    @app.task
    def scan() -> None:
        for n in range(5):
            kelpie.current_job().add("square", square.payload(n))

    @app.task(queue="squares", delay=3600)
    async def square(n: int) -> int:
        return n * n

    @app.task
    def total() -> int:
        return sum(kelpie.current_job().results("square", square))

    steps = [
        Step.job("scan", scan.request(), adds_to="square"),
        Step.batch("square", square, [], after="scan"),
        Step.batch("empty", square, [], after="square"),
        Step.job("total", total.request(), inputs="square", after="empty"),
        Step.job("alarm", scan.request(), after="total", when="failed"),
    ]
    for _ in range(5):
        flow = app.start_flow(steps)
        assert [job.result for job in jobs.drain()][-1] == 30
        assert flow.get().state == "completed"


@pytest.mark.parametrize("options", [{}, {"group": "a", "order": "strict"}])
def test_the_error_of_a_dead_job_comes_after_the_rest_has_run(
    app: kelpie.App, jobs: Jobs, options: kelpie.JobOptions
) -> None:
    alarms = []

    @app.task(retry_on=OSError, **options)
    def divide(n: int) -> float:
        return 1 / n

    @app.task
    def alarm() -> None:
        alarms.append(kelpie.current_job().flow)

    work = Step.batch("work", divide, [divide.payload(0), divide.payload(1)])
    flow = app.start_flow([work, Step.job("alarm", alarm.request(), after="work", when="failed")])
    with pytest.raises(ZeroDivisionError):
        jobs.drain()
    assert (alarms, flow.get().state) == ([flow.id], "failed")


def test_a_flow_that_waits_lets_the_drain_end(
    app: kelpie.App, jobs: Jobs, caplog: pytest.LogCaptureFixture
) -> None:
    @app.task
    def approve() -> Any:
        job = kelpie.current_job()
        job.save("asked", True)
        return job.wait_for("answer", 3600)

    foreign = Step.job("b", app.job_request("foreign"), after="a")
    flow = app.start_flow([Step.job("a", approve.request()), foreign])
    (waiting,) = jobs.drain()
    assert (waiting.waits_for, waiting.saved) == ("answer", {"asked": True})
    assert jobs.drain() == []
    app.job(waiting.queue, waiting.id).signal("answer", "yes")
    assert [job.result for job in jobs.drain()] == ["yes"]
    assert (flow.get().state, summary(jobs.pending())) == ("running", [("b", "waiting")])
    assert "leaves jobs that have no task: foreign" in caplog.text


def test_a_drain_obeys_a_pause_and_a_rate(app: kelpie.App, jobs: Jobs) -> None:
    @app.task
    def work() -> None: ...

    work.enqueue(), work.enqueue()
    app.queue("default").pause()
    assert jobs.drain() == []
    app.request("PATCH", "/v1/queues/default", {"paused": False, "rate": "1/h"})
    assert summary(jobs.drain()) == [("work", "completed")]
    assert summary(jobs.pending()) == [("work", "waiting")]


def test_a_job_that_outlasts_its_timeout_fails(app: kelpie.App, jobs: Jobs) -> None:
    @app.task(timeout=0.1, max_attempts=1)
    def slow() -> None:
        while handle.state() == "active":
            time.sleep(0.05)

    handle = slow.enqueue()
    with pytest.raises(kelpie.TimedOut):
        jobs.drain()


@pytest.mark.usefixtures("binary")
def test_nothing_is_left_for_the_next_test(app: kelpie.App) -> None:
    @app.task
    def work() -> None: ...

    real = app._backend
    for n in range(20):
        with Jobs(app) as jobs:
            assert (jobs.pending(), list(app.flows())) == ([], [])
            assert app.request("GET", "/v1/schedules")["schedules"] == []
            work.options(id="one", group="a", order="strict").enqueue()
            assert not work.options(unique="key", unique_for=3600).enqueue().duplicate
            app.set_schedule("yearly", "0 0 1 1 *", work.request())
            app.start_flow([Step.job("a", work.request())], id="flow")
            if n % 2:
                assert [job.state for job in jobs.drain()] == ["completed"] * 3
            app.queue("default").pause()
    assert app._backend is real


def test_two_apps_share_the_server(app: kelpie.App, jobs: Jobs) -> None:
    other = kelpie.App()
    other.task("theirs")(lambda: None)
    app.enqueue("theirs")
    with Jobs(other) as theirs:
        assert summary(theirs.drain()) == [("theirs", "completed")]


OUTBOX = kelpie.Outbox("sqlite")


@pytest.fixture
def db(binary: str) -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(":memory:")) as db:
        db.executescript(subprocess.check_output([binary, "outbox", "schema", "sqlite"], text=True))
        yield db


def insert(db: sqlite3.Connection, *requests: kelpie.Request[Any]) -> list[str]:
    statement = OUTBOX.insert(requests)
    db.execute(statement.sql, statement.args)
    return statement.ids


def test_outbox_rows_become_jobs(app: kelpie.App, jobs: Jobs, db: sqlite3.Connection) -> None:
    @app.task(meta={"team": "a"})
    def count(n: int) -> None:
        if n:
            with db:
                db.execute("BEGIN IMMEDIATE")
                insert(db, count.request(n - 1))

    jobs.watch_outbox(OUTBOX, db.execute)
    insert(db, count.request(9))
    db.rollback()
    once = count.options(unique="once", delay=60).request(0)
    with db:
        ids = insert(db, count.request(1), once, once)
    first, second = jobs.pending()
    assert (first.id, first.meta, second.state) == (ids[0], {"team": "a"}, "delayed")
    assert [job.payload["n"] for job in jobs.drain()] == [1, 0, 0]
    assert db.execute("SELECT * FROM kelpie_outbox").fetchall() == []


def test_a_bad_row_is_named(app: kelpie.App, jobs: Jobs, db: sqlite3.Connection) -> None:
    jobs.watch_outbox(OUTBOX, db.execute)
    db.execute("""INSERT INTO kelpie_outbox (kind, options) VALUES ('a', '{"dely":"1s"}')""")
    with pytest.raises(kelpie.KelpieError, match=r"row 1 of .*kelpie_outbox.* no job: .*dely"):
        jobs.drain()


def test_an_async_test(app: kelpie.App, jobs: Jobs, db: sqlite3.Connection) -> None:
    async def query(sql: str) -> list[Any]:
        return db.execute(sql).fetchall()

    @app.task
    def plain() -> None: ...

    async def test() -> None:
        insert(db, plain.request())
        with pytest.raises(kelpie.KelpieError, match="use adrain"):
            jobs.drain()
        assert summary(await jobs.apending()) == [("plain", "waiting")]
        assert summary(await jobs.adrain()) == [("plain", "completed")]

    jobs.watch_outbox(OUTBOX, query)
    asyncio.run(test())


def test_ctrl_c_ends_a_drain(app: kelpie.App, jobs: Jobs) -> None:
    @app.task
    def interrupted() -> None:
        raise KeyboardInterrupt

    interrupted.enqueue()
    with pytest.raises(KeyboardInterrupt):
        jobs.drain()
    assert summary(jobs.pending()) == [("interrupted", "waiting")]


def test_a_missing_or_old_server_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KELPIE_BINARY", str(old := tmp_path / "kelpie"))
    with pytest.raises(kelpie.KelpieError, match=r"KELPIE_BINARY=.*: there is no such program"):
        server.Server()
    old.write_text("#!/bin/sh\necho 'unknown flag: --json' >&2; exit 2\n")
    old.chmod(0o755)
    with pytest.raises(kelpie.KelpieError, match="did not start: unknown flag: --json"):
        server.Server()
    monkeypatch.delenv("KELPIE_BINARY")
    monkeypatch.setenv("PATH", os.devnull)
    with pytest.raises(kelpie.KelpieError, match="install the wheel kelpie-server"):
        server.Server()
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    assert server.find_binary() == str(old)
