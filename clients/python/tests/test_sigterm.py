"""A stop that signals the programs of jobs too, against a node."""

import contextlib
import os
import signal
import uuid
from pathlib import Path
from typing import Any

import pytest
from programs import PATIENCE, worker

import kelpie

JOBS = """
import json, os, subprocess, threading, time
import kelpie

app = kelpie.App()
task = app.task(queue=os.environ["QUEUE"], retry_on=(ConnectionError,))
SCRIPT = "echo $$ $PPID; exec sleep 600"

@task
def run():
    subprocess.run(SCRIPT, shell=True, check=True)

@task
def system():
    if os.system(SCRIPT):
        raise kelpie.Discard("it has failed")

@task
def tidy():
    code = subprocess.call(SCRIPT, shell=True)
    subprocess.call(["true"])
    assert code == 0

@task
def reads():
    program = subprocess.Popen(SCRIPT, shell=True, stdout=subprocess.PIPE)
    os.write(1, program.stdout.readline())
    json.load(program.stdout)

@task
def own_thread():
    errors = []
    def call():
        try:
            run()
        except Exception as error:
            errors.append(error)
    thread = threading.Thread(target=call)
    thread.start()
    thread.join()
    raise RuntimeError("the thread has failed") from errors[0]

@task
def ends_helper():
    with subprocess.Popen(["sleep", "600"]) as helper:
        print(os.getpid())
        while not kelpie.current_job()._timing().is_leaving:
            time.sleep(0.01)
        helper.terminate()
    raise ValueError("a failure of its own")
"""


def stop_all(node: str, project: Path, queue: str, kinds: list[str], *flags: str) -> list[Any]:
    """Start jobs, signal their programs, the children and then the worker, and return the jobs."""
    (project / "jobs.py").write_text(JOBS)
    app = kelpie.App(node, request_timeout=PATIENCE)
    with contextlib.closing(app):
        with worker("jobs", *flags) as process:
            assert process.stdout
            ids = [app.enqueue(kind, queue=queue).id for kind in kinds]
            lines = [process.stdout.readline() for _ in kinds]
            for pid in dict.fromkeys(" ".join(lines).split()):
                os.kill(int(pid), signal.SIGTERM)
        return [app.request("GET", f"/v1/queues/{queue}/jobs/{one}") for one in ids]


@pytest.fixture
def queue(monkeypatch: pytest.MonkeyPatch) -> str:
    name = uuid.uuid4().hex
    monkeypatch.setenv("QUEUE", name)
    return name


@pytest.mark.parametrize("flags", [[], ["--processes=5", "--concurrency=1", "--preload"]])
def test_a_job_whose_program_dies_of_the_stop_returns(
    node: str, project: Path, queue: str, flags: list[str]
) -> None:
    kinds = ["run", "system", "tidy", "reads", "own_thread"]
    jobs = stop_all(node, project, queue, kinds, *flags)
    assert [(job["state"], job["attempts"]) for job in jobs] == [("waiting", 0)] * 5


def test_a_task_that_ends_its_program_itself_fails_in_a_stop(
    node: str, project: Path, queue: str
) -> None:
    (job,) = stop_all(node, project, queue, ["ends_helper"])
    assert job["state"] == "dead"
