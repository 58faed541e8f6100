"""Typed calls for queues, and the state and progress of a job."""

import asyncio
import json
import os
import subprocess
from pathlib import Path

import pytest
from programs import PATIENCE

import kelpie
from kelpie import JobProgress, QueueCounts, Retried
from kelpie.testing import Jobs


def test_counts_pause_and_resume(app: kelpie.App, jobs: Jobs) -> None:
    @app.task(queue="mail")
    def send() -> None: ...

    mail = app.queue("mail")
    send.enqueue(), send.enqueue(), send.options(delay=3600).enqueue()
    mail.pause()
    assert mail.counts() == QueueCounts(waiting=2, delayed=1, paused=True)
    assert jobs.drain() == []
    asyncio.run(mail.aresume())
    assert len(jobs.drain()) == 3
    assert asyncio.run(mail.acounts()) == QueueCounts()


def test_only_a_limit_creates_its_queue(app: kelpie.App, jobs: Jobs) -> None:
    new = app.queue("never-used")
    for call in new.counts, new.pause, new.resume, new.retry_dead:
        with pytest.raises(kelpie.NotFound, match="no such queue"):
            call()
    with pytest.raises(kelpie.BadInput, match="limit"):
        new.limit(-1)
    for limit in 5, 0:
        new.limit(limit)
        assert new.counts() == QueueCounts(limit=limit)
    with pytest.raises(ValueError, match="queue 'a/b'"):
        app.queue("a/b")


def test_retry_dead(app: kelpie.App, jobs: Jobs) -> None:
    def fail() -> None:
        raise kelpie.Discard

    first, second = app.task("first")(fail), app.task("second")(fail)
    first.enqueue(), second.enqueue(), second.options(unique="key").enqueue()
    jobs.drain(raise_errors=False)
    second.options(unique="key").enqueue()
    queue = app.queue("default")
    assert queue.retry_dead(kind="first") == Retried(1, 0)
    assert queue.retry_dead(kind="first") == Retried(0, 0)
    assert asyncio.run(queue.aretry_dead()) == Retried(1, 1)
    assert queue.counts() == QueueCounts(waiting=3, dead=1)


def test_state_and_progress(app: kelpie.App, jobs: Jobs) -> None:
    @app.task(keep_result=True)
    async def render() -> None:
        assert (await kept.astate(), await kept.aprogress()) == ("active", None)
        kelpie.current_job().progress(40, "page 4")
        for _ in range(PATIENCE * 20):  # the node stores it within a second
            if await kept.aprogress():
                break
            await asyncio.sleep(0.05)
        assert kept.progress() == JobProgress(40, "page 4")

    kept, unkept = render.options(delay=60).enqueue(), app.task("other")(lambda: None).enqueue()
    assert (kept.state(), unkept.state()) == ("delayed", "waiting")
    jobs.drain()
    assert (kept.state(), kept.progress()) == ("completed", None)
    with pytest.raises(kelpie.JobGone):
        unkept.state()


def test_progress_names_the_role_that_it_needs(binary: str, tmp_path: Path) -> None:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("KELPIE_")}
    tokens = str(tmp_path / "tokens")
    new = [
        binary,
        *["token", "new", "--name", "web", "--role", "enqueue", "--queue", "*", "--file"],
        tokens,
    ]
    token = subprocess.check_output(new, text=True, env=environment).strip()
    flags = "dev --json --stop-on-eof --workers off --http 127.0.0.1:0 --http-open=false"
    dev, pipe = [binary, *flags.split(), "--http-tokens", tokens], subprocess.PIPE
    with subprocess.Popen(dev, stdin=pipe, stdout=pipe, env=environment) as node:
        assert node.stdout
        api = json.loads(node.stdout.readline())["api"]
        handle = kelpie.App(api, token=token, retry_for=PATIENCE).enqueue("render")
        assert handle.state() == "waiting"
        with pytest.raises(kelpie.Forbidden, match="needs the role read"):
            handle.progress()
