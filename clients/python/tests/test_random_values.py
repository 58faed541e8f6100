"""Each random value arrives equal and of the same class, or its enqueue warns or refuses.

KELPIE_TEST_SEED chooses other values.
"""

import asyncio
import contextlib
import os
import random
import sqlite3
import subprocess
import threading
import warnings
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import random_values
from programs import PATIENCE, worker
from random_values import CASES, QUEUE, SEED, TASKS, add, is_same, typed

import kelpie
from kelpie import Step
from kelpie.testing import Recorder

pytestmark = pytest.mark.filterwarnings("error:kelpie", "ignore:Pydantic serializer")


def is_silent(call: Callable[[], object]) -> bool:
    try:
        call()
    except (RuntimeWarning, TypeError, ValueError):
        return False
    return True


def passes(hint: Any, value: Any) -> bool:
    """Whether the value reaches a task as it is, whatever the enqueue says."""
    app, seen = kelpie.App(), []

    def take(x: Any) -> None:
        seen.append(x)

    take.__annotations__["x"] = hint
    task = app.task(take)
    was_silent = is_silent(partial(task.request, value))
    with Recorder(app) as recorder, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        is_silent(partial(app.enqueue, "take", {"x": value}))
        recorder.drain(raise_errors=False)
    has_arrived = bool(seen) and is_same(value, seen[0])
    assert was_silent == has_arrived, (SEED, hint, value, seen)
    return has_arrived


def test_an_enqueue_is_silent_exactly_if_its_value_arrives() -> None:
    r, count = random.Random(SEED), 20_000 if os.environ.get("KELPIE_TEST_LONG") else 300
    arrived = sum(passes(*typed(r, 3)) for _ in range(count))
    assert count / 3 < arrived < count * 0.9


@contextlib.contextmanager
def relayed(redis: str, file: Path) -> Iterator[sqlite3.Connection]:
    binary = os.environ["KELPIE_TEST_BINARY"]
    environment = {k: v for k, v in os.environ.items() if not k.startswith("KELPIE_")}
    command = [binary, "node", "--redis", redis, "--outbox", f"sqlite://{file}"]
    command += ["--workers", "off", "--gossip", "off"]
    with contextlib.closing(sqlite3.connect(file, timeout=PATIENCE)) as db:
        schema = [binary, "outbox", "schema", "sqlite"]
        db.executescript(subprocess.check_output(schema, text=True, env=environment))
        with subprocess.Popen(command, env=environment) as relay:
            try:
                yield db
            finally:
                relay.terminate()


def test_each_way_to_enqueue_keeps_the_value(
    dev: list[str], project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
    app, outbox = random_values.app, kelpie.Outbox("sqlite")

    def insert(job: kelpie.Request[Any]) -> None:
        statement = outbox.insert(job)
        db.execute(statement.sql, statement.args)

    def schedule(job: kelpie.Request[Any]) -> None:
        app.set_schedule("values", timedelta(days=1000), job)
        app.request("POST", "/v1/schedules/values/run")

    ways: dict[str, Callable[[kelpie.Task[[str, Any], Any], str, Any], object]] = {
        "enqueue": lambda task, way, x: handles.append((x, task.enqueue(way, x))),
        "aenqueue": lambda task, way, x: asyncio.run(task.aenqueue(way, x)),
        "kind": lambda task, way, x: app.enqueue(task.kind, {"way": way, "x": x}, queue=QUEUE),
        "many": lambda task, way, x: app.enqueue_many([task.request(way, x)]),
        "schedule": lambda task, way, x: schedule(task.request(way, x)),
        "outbox": lambda task, way, x: insert(task.request(way, x)),
        "step": lambda task, way, x: steps.append(Step.job(task.kind, task.request(way, x))),
        "batch": lambda task, way, x: steps.append(
            Step.batch(task.kind, task, [{"way": way, "x": x}])
        ),
        "add": lambda task, way, x: task.payload(way, x),
    }
    handles: list[tuple[Any, kelpie.JobHandle[Any]]] = []
    expected = set()
    with relayed(dev[1], project / "outbox.db") as db, worker("random_values:app") as process:
        for way, send in ways.items():
            steps: list[Step] = []
            sent = [
                n for n, (_, x) in enumerate(CASES) if is_silent(partial(send, TASKS[n], way, x))
            ]
            assert len(CASES) / 3 < len(sent) < len(CASES)
            expected |= {f"{way} {n} True\n" for n in sent}
            if way == "add":
                steps = [Step.batch(f"add{n}", TASKS[n], after="first") for n in sent]
                steps.insert(
                    0, Step.job("first", add.request(sent), adds_to=[s.name for s in steps])
                )
            if steps:
                app.start_flow(steps)
            db.commit()
        app.remove_schedule("values")
        for value, handle in handles:
            assert is_same(value, handle.result(PATIENCE)), SEED
        with killed_after(PATIENCE, process):
            while expected:
                assert process.stdout
                line = process.stdout.readline()
                assert line.endswith(" True\n"), SEED
                expected.discard(line)


@contextlib.contextmanager
def killed_after(seconds: float, process: "subprocess.Popen[str]") -> Iterator[None]:
    timer = threading.Timer(seconds, process.kill)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
