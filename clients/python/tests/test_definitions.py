"""What a task defines holds for its jobs, however they were enqueued."""

import json
import time
from pathlib import Path

import pytest
from programs import PATIENCE, python, worker

import kelpie
from kelpie._worker.definitions import definitions_header
from kelpie.testing import Recorder

PLAIN = """
import kelpie
app = kelpie.App()

@app.task(queue="plain", max_attempts=7, timeout=7200)
def answer(how: str) -> object:
    job = kelpie.current_job()
    return {"two": 2, "large": "x" * 70_000, "object": object(), "attempts": job.max_attempts}[how]
"""

SENDER = """
import kelpie
app = kelpie.App()

@app.task({kind}queue="{queue}", keep_result=True)
def send() -> list[object]:
    return [__name__, kelpie.current_job().meta]
"""


def test_a_caller_who_asks_for_the_result_gets_it(project: Path) -> None:
    (project / "plain.py").write_text(PLAIN)
    app = kelpie.App()

    def ask(how: str, **options: int) -> kelpie.JobHandle[object]:
        return app.enqueue("answer", {"how": how}, queue="plain", keep_result=True, **options)  # type: ignore[arg-type]

    with worker("plain:app"):
        assert ask("two").result(PATIENCE) == 2
        assert ask("attempts").result(PATIENCE) == 7
        assert ask("attempts", max_attempts=3).result(PATIENCE) == 3
        call = "answer.options(keep_result=True).enqueue('two').result()"
        assert enqueue_from("plain", call) == "2"
        for how, why in ("large", "too large"), ("object", "not JSON"):
            job = ask(how)
            with pytest.raises(kelpie.ResultNotKept, match=why):
                job.result(PATIENCE)
            assert job.state() == "completed"
        retained = app.enqueue("answer", {"how": "two"}, queue="plain", retention=60)
        assert retained.result(PATIENCE) is None


def enqueue_from(module: str, call: str = "send.enqueue().id") -> str:
    return python("-c", f"from {module} import *; print({call})").strip()


def test_a_job_reaches_the_function_of_its_module(project: Path) -> None:
    for module in "mail", "sms":
        (project / f"{module}.py").write_text(SENDER.format(kind="", queue="two-modules"))
    ids = enqueue_from(
        "sms", "*[send.options(meta={'n': 'x'} if n % 2 else {}).enqueue().id for n in range(40)]"
    )
    one, many = "'one', send.request()", "'many', send, [send.payload()]"
    steps = f"[kelpie.Step.job({one}), kelpie.Step.batch({many})]"
    flow = enqueue_from("sms", f"app.start_flow({steps}).id")
    app = kelpie.App()
    with worker("mail:app"):
        # The jobs of sms were enqueued first, so the worker of mail has met them all by now.
        own = app.job("two-modules", enqueue_from("mail"))
        unmarked = app.enqueue("send", {}, queue="two-modules", keep_result=True)
        assert own.result(PATIENCE) == unmarked.result(PATIENCE) == ["mail", {}]
        with worker("sms:app"):
            results = [app.job("two-modules", id).result(PATIENCE) for id in ids.split()]
            assert results == [["sms", {}], ["sms", {"n": "x"}]] * 20
            app.flow(flow).wait(PATIENCE)
            jobs = [job for step in ("one", "many") for job in app.flow(flow).jobs(step)]
            assert [job.result for job in jobs] == [["sms", {}]] * 2


def test_a_moved_function_gets_its_jobs_once_it_names_its_kind(project: Path) -> None:
    (project / "before.py").write_text(SENDER.format(kind="", queue="moved"))
    (project / "after.py").write_text(SENDER.format(kind='"send", ', queue="moved"))
    (project / "unnamed.py").write_text(SENDER.format(kind="", queue="moved"))
    app = kelpie.App()
    job = app.job("moved", enqueue_from("before"))
    with worker("unnamed:app"):
        end, path = time.monotonic() + PATIENCE, f"/v1/queues/moved/jobs/{job.id}"
        while "a worker with the task before.send" not in str(seen := app.request("GET", path)):
            assert time.monotonic() < end, seen
            time.sleep(0.05)
    with worker("after:app"):
        assert job.result(PATIENCE) == ["after", {}]


def test_full_metadata_leaves_out_the_mark(app: kelpie.App, project: Path) -> None:
    (project / "full.py").write_text(SENDER.format(kind="", queue="full-meta"))
    assert enqueue_from("full", "send.options(meta={f'k{n}': 'v' for n in range(16)}).enqueue().id")


def test_the_test_kit_applies_the_definition(app: kelpie.App) -> None:
    @app.task(max_attempts=7)
    def attempts() -> int:
        return kelpie.current_job().max_attempts

    with Recorder(app) as recorder:
        plain = app.enqueue("attempts", {}, keep_result=True)
        chosen = app.enqueue("attempts", {}, keep_result=True, max_attempts=3)
        recorder.drain()
        assert (plain.result(), chosen.result()) == (7, 3)


def test_the_definitions_of_1000_tasks_fit_into_a_header(app: kelpie.App) -> None:
    for n in range(1000):
        app.task(f"task-{n}", timeout=60 + n % 30, max_attempts=5)(lambda: None)
    header = definitions_header(list(app._handlers.values()))
    assert sum(len(entry["kinds"]) for entry in json.loads(header)) == 1000
