"""A worker whose stderr nobody reads."""

import contextlib
import os
import re
import socket
import subprocess
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from programs import PATIENCE, python

import kelpie

JOBS = """
import logging, os, signal
import kelpie

app = kelpie.App()
task = app.task(queue=os.environ["QUEUE"], keep_result=True, max_attempts=1)

@task
def fail():
    raise ValueError("no")

@task
def talk(lines: int):
    for n in range(lines):
        logging.getLogger("shop").info("line %d %s", n, "x" * 1000)
    return lines

@task
def crash():
    logging.getLogger("shop").info("last words")
    os.kill(os.getpid(), signal.SIGKILL)

@task
def misformat():
    logging.getLogger("shop").info("%d", "no number")

@app.lifespan
def life():
    if "BROKEN" in os.environ:
        raise OSError("no database")
    yield
"""


@pytest.fixture
def queue(project: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    name = uuid.uuid4().hex
    monkeypatch.setenv("QUEUE", name)
    (project / "jobs.py").write_text(JOBS)
    return name


@pytest.fixture
def app(node: str) -> Iterator[kelpie.App]:
    app = kelpie.App(node, request_timeout=PATIENCE)
    yield app
    app.close()


@contextlib.contextmanager
def stalled_worker(log: str, *arguments: str) -> Iterator[tuple["subprocess.Popen[bytes]", int]]:
    """Yield a worker whose stderr is full, and the end from which a test can read."""
    reader, writer = [end.detach() for end in socket.socketpair()] if log == "socket" else os.pipe()
    os.set_blocking(writer, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"\n" * 4096)
    os.set_blocking(writer, log != "non-blocking pipe")
    command = [sys.executable, "-m", "kelpie", "worker", "jobs", *arguments]
    with subprocess.Popen(command, stderr=writer) as process, contextlib.ExitStack() as stack:
        stack.callback(process.kill)
        stack.callback(os.close, reader)
        os.close(writer)
        yield process, reader


@pytest.mark.parametrize("log", ["pipe", "socket", "closed pipe"])
def test_jobs_run_and_sigterm_ends_the_worker(app: kelpie.App, queue: str, log: str) -> None:
    with stalled_worker(log, "--max-jobs-per-process", "8") as (process, reader):
        if log == "closed pipe":
            with open(os.devnull) as nothing:
                os.dup2(nothing.fileno(), reader)
        for _ in range(12):
            job = app.enqueue("fail", queue=queue, max_attempts=1, keep_result=True)
            with pytest.raises(kelpie.JobDead, match="ValueError"):
                job.result(timeout=PATIENCE)
        talk = app.enqueue("talk", {"lines": 1}, queue=queue, keep_result=True)
        assert talk.result(timeout=PATIENCE) == 1
        process.terminate()
        assert process.wait(PATIENCE) == 0


@pytest.mark.parametrize(
    ("log", "flag"), [("pipe", "--preload"), ("non-blocking pipe", "--no-ahead")]
)
def test_each_line_is_written_or_counted(app: kelpie.App, queue: str, log: str, flag: str) -> None:
    with stalled_worker(log, flag) as (process, reader):
        talk = app.enqueue("talk", {"lines": 3000}, queue=queue, keep_result=True)
        assert talk.result(timeout=PATIENCE) == 3000
        process.terminate()
        with open(reader, closefd=False) as stream:
            text = stream.read()
        assert process.wait(PATIENCE) == 0
    numbers = [int(number) for number in re.findall(r"shop: line (\d+) x{1000}\n", text)]
    assert numbers == list(range(len(numbers)))
    assert 900 < len(numbers) < 1100
    assert re.findall(r"kelpie: (\d+) lines of the log were dropped", text) == [
        str(3000 - len(numbers))
    ]


def test_a_failed_start_ends_the_worker(queue: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BROKEN", "1")
    with stalled_worker("pipe") as (process, _):
        assert process.wait(PATIENCE) == 1
    with stalled_worker("pipe", "no_such_module") as (process, _):
        assert process.wait(PATIENCE) == 78


def test_a_log_that_is_read_loses_nothing(app: kelpie.App, queue: str) -> None:
    app.enqueue("talk", {"lines": 3000}, queue=queue)
    app.enqueue("misformat", queue=queue)
    app.enqueue("crash", queue=queue, max_attempts=1)
    output = python("-m", "kelpie", "worker", "jobs", "--concurrency", "1", "--burst")
    assert output.count("shop: line ") == 3000
    assert re.search(r"Logging error at .*jobs.py:\d+", output)
    assert "shop: last words" in output
