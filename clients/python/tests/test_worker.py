"""The command and its children, against a node. The conformance suite has the failures."""

import asyncio
import base64
import os
import signal
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from programs import PATIENCE, python, worker

import kelpie
from kelpie._worker.api import Polled
from kelpie._worker.burst import Burst

JOBS = """
import asyncio, os, sys
import kelpie

app = kelpie.App()
task = app.task(queue=os.environ["QUEUE"], keep_result=True)

@task
def chain(n: int):
    kelpie.current_job().log(f"link {n}")
    if n:
        chain.enqueue(n - 1)
    print("link", n)

@task
async def pid(value=None):
    return os.getpid()

@task
def wait():
    print("started")
    kelpie.current_job().sleep(3600)

@task
def leave():
    sys.exit(3)

@app.lifespan
async def life():
    if "BROKEN" in os.environ:
        raise OSError("no database")
    yield
    print("lifespan ends")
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


def burst(*arguments: str, exit_code: int = 0) -> str:
    return python("-m", "kelpie", "worker", *arguments, "--burst", exit_code=exit_code)


def test_a_burst_runs_the_jobs_that_its_jobs_enqueue(app: kelpie.App, queue: str) -> None:
    first = app.enqueue("chain", {"n": 3}, queue=queue, keep_result=True)
    output = burst("jobs")
    assert "link 0" in output
    assert "lifespan ends" in output
    assert app.request("GET", f"/v1/queues/{queue}/jobs/{first.id}")["log"] == ["link 3"]


def test_a_bad_job_spoils_no_other(app: kelpie.App, queue: str) -> None:
    deep = app.request(
        "POST",
        f"/v1/queues/{queue}/jobs",
        {"kind": "pid", "payload_base64": base64.b64encode(b"[" * 9000 + b"]" * 9000).decode()},
    )
    leave = app.enqueue("leave", queue=queue, keep_result=True, max_attempts=1)
    good = app.enqueue("pid", queue=queue, keep_result=True)
    burst("jobs")
    assert good.result(0) > 0
    dead = app.request("GET", f"/v1/queues/{queue}/jobs?state=dead&error=does+not+fit")["jobs"]
    assert [job["id"] for job in dead] == [deep["id"]]
    with pytest.raises(kelpie.JobDead, match="SystemExit: 3"):
        leave.result(0)


def test_a_burst_waits_for_a_rate_and_names_what_it_leaves(app: kelpie.App, queue: str) -> None:
    jobs = [app.enqueue("pid", queue=queue, keep_result=True) for _ in range(4)]
    app.request("PATCH", f"/v1/queues/{queue}", {"rate": "5/s"})
    burst("jobs")
    assert all(job.result(0) for job in jobs)
    app.request("PATCH", f"/v1/queues/{queue}", {"paused": True})
    app.enqueue("pid", queue=queue)
    assert "leaves 1 waiting jobs: their queue is paused" in burst("jobs")


def test_a_burst_waits_for_the_next_step_of_a_flow() -> None:
    waiting = Burst()
    waiting.note([{"flow": "f"}])
    assert [waiting.is_over(Polled([]), now) for now in (10, 12, 14)] == [False, False, True]


@pytest.mark.parametrize(("tasks", "state"), [(120, "waiting"), (1001, "delayed")])
def test_a_worker_with_many_tasks_spends_no_attempt_of_other_kinds(
    app: kelpie.App, queue: str, project: Path, tasks: int, state: str
) -> None:
    more = f"from jobs import *\nfor n in range({tasks}): app.task(f'k{{n}}')(lambda: None)"
    (project / "more.py").write_text(more)
    job = app.enqueue("foreign", queue=queue, max_attempts=1)
    burst("jobs", "more", f"--queues={queue}")
    record = app.request("GET", f"/v1/queues/{queue}/jobs/{job.id}")
    assert (record["state"], record["attempts"]) == (state, 0)


def test_ctrl_c_reaches_only_the_parent(app: kelpie.App, queue: str) -> None:
    job = app.enqueue("wait", queue=queue)
    with worker("jobs:app", "--grace=0") as process:
        assert process.stdout
        assert process.stdout.readline() == "started\n"
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(PATIENCE) == 0
    record = app.request("GET", f"/v1/queues/{queue}/jobs/{job.id}")
    assert (record["state"], record["attempts"]) == ("waiting", 0)


def test_jobs_spread_over_the_processes(app: kelpie.App, queue: str) -> None:
    app.enqueue_many([app.job_request("wait", queue=queue)] * 2)
    with worker("jobs", "--processes=2", "--concurrency=1", "--grace=0") as process:
        assert process.stdout
        assert [process.stdout.readline() for _ in range(2)] == ["started\n"] * 2


def test_many_jobs_are_stored_once_under_a_key(app: kelpie.App, queue: str) -> None:
    jobs = [app.job_request("pid", {"value": n}, queue=queue) for n in range(1500)]
    first, second = (app.enqueue_many(jobs, idempotency_key="k") for _ in range(2))
    assert [handle.id for handle in first] == [handle.id for handle in second]
    assert len({handle.id for handle in first}) == 1500


def test_each_of_many_jobs_has_an_outcome(app: kelpie.App, queue: str) -> None:
    good, bad = app.job_request("a", queue=queue), app.job_request("a", queue=queue, priority=10)
    huge = app.job_request("a", "x" * (3 << 20), queue=queue)
    with pytest.raises(kelpie.BatchError) as raised:
        app.enqueue_many([bad, huge, good, bad])
    kinds = [type(outcome).__name__ for outcome in raised.value.outcomes]
    assert kinds == ["APIError", "TooLarge", "JobHandle", "APIError"]
    assert "priority 10" in str(raised.value.outcomes[0])


def test_a_wait_can_be_cancelled_and_holds_up_no_enqueue(app: kelpie.App, queue: str) -> None:
    async def main() -> None:
        handle = await app.aenqueue("pid", queue=queue, keep_result=True)
        waits = [asyncio.create_task(handle.aresult()) for _ in range(40)]
        await app.aenqueue("pid", queue=queue)
        waits[0].cancel()
        assert await handle.acancel()
        ends = await asyncio.gather(*waits, return_exceptions=True)
        assert [type(end) for end in ends] == [asyncio.CancelledError] + [kelpie.JobCancelled] * 39
        assert await handle.acancel()

    asyncio.run(main())


def test_a_duplicate_has_the_first_id(app: kelpie.App, queue: str) -> None:
    first, second = (app.enqueue("pid", queue=queue, unique="a") for _ in range(2))
    assert (first.duplicate, second.duplicate, second.id) == (False, True, first.id)


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        (["nowhere:app"], 78, "there is no module nowhere"),
        (["jobs:wait"], 78, "has no kelpie.App named wait"),
        (["jobs", "--lease=0.5", "--processes=0"], 2, "at least 1; lease 0.5: must be"),
        (["jobs", "--max-jobs-per-process=0", "--max-memory=500"], 2, "at least 1; max_memory 500"),
        (["jobs", "--max-memory=much"], 2, "must be a size such as 500M"),
        (["jobs", "--queues=cluster"], 78, "all nodes refuse the worker"),
    ],
)
def test_a_mistake_is_named(queue: str, arguments: list[str], exit_code: int, message: str) -> None:
    output = burst(*arguments, exit_code=exit_code)
    assert message in output
    assert "Traceback" not in output


@pytest.mark.parametrize(
    ("module", "function"),
    [("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")],
)
def test_green_threads_are_refused(queue: str, project: Path, module: str, function: str) -> None:
    answer = f"types.SimpleNamespace({function}=lambda name: name.startswith('thread'))"
    (project / "green.py").write_text(f"import sys, types\nsys.modules[{module!r}] = {answer}")
    assert "has replaced the threads or sockets" in burst("jobs", "green", exit_code=78)


def test_a_broken_lifespan_ends_the_worker(queue: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BROKEN", "1")
    assert "OSError: no database" in burst("jobs", exit_code=1)


LOGS = """
import logging, logging.config
from jobs import task

logging.config.dictConfig({
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"own": {"class": "logging.StreamHandler", "level": "WARNING"}},
    "loggers": {"shop": {"handlers": ["own"], "level": "INFO"}},
})
logging.getLogger("library").addHandler(logging.NullHandler())

@task
def talk():
    logging.getLogger("shop.mail").warning("for its own handler")
    logging.getLogger("shop").info("below the level of that handler")
    logging.getLogger("library").info("from a library")
    logging.getLogger("other").info("without a handler")
"""


def test_each_line_of_the_log_comes_once(queue: str, project: Path) -> None:
    (project / "logs.py").write_text(LOGS)
    kelpie.App().enqueue("talk", queue=queue)
    output = burst("jobs", "logs")
    for line in "for its own", "below the level", "from a library", "without a", "has stopped":
        assert output.count(line) == 1, output
