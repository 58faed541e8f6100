"""Steps and their handlers, without a node. The conformance suite runs whole flows."""

import asyncio
import json
import time
from datetime import date
from typing import Any

import pytest

import kelpie
from kelpie import Step
from kelpie._attempt import run
from kelpie.testing import Recorder


def test_steps_become_a_flow_file(app: kelpie.App) -> None:
    @app.task(queue="images", keep_result=True, retention=60, priority=1)
    def resize(file: str) -> None: ...

    files = map(resize.payload, ["a", "b"])
    steps = [
        Step.job("one", resize.request("a"), adds_to="many"),
        Step.batch("many", resize.options(delay=1), files, after="one", priority=9),
        Step.batch("foreign", "mail", [None], inputs=["one", "many"], when="ended"),
    ]
    with Recorder(app) as recorder:
        id = app.start_flow(steps).id
        with pytest.raises(kelpie.FlowExists):
            app.start_flow(steps, id=id)
    task = {"kind": "resize", "queue": "images"}
    foreign = {"kind": "mail", "queue": "default", "inputs": ["one", "many"], "when": "ended"}
    assert recorder.flows[id] == [
        {"step": "one", **task, "priority": 1, "payload": {"file": "a"}, "adds_to": ["many"]},
        {"step": "many", **task, "priority": 9, "delay": "1000ms", "batch": True, "after": ["one"]},
        {"step": "many", "payload": {"file": "a"}},
        {"step": "many", "payload": {"file": "b"}},
        {"step": "foreign", "batch": True, **foreign},
        {"step": "foreign", "payload": None},
    ]


def test_mistakes_in_steps_are_named(app: kelpie.App) -> None:
    request = app.job_request("a")
    with pytest.raises(ValueError, match="two steps"):
        app.start_flow([Step.batch("a", "a"), Step.job("a", request)])
    with pytest.raises(ValueError, match="needs a step"):
        app.start_flow([])
    with pytest.raises(ValueError, match="has no idempotency_key"):
        Step.job("a", app.job_request("a", idempotency_key="k"))
    with pytest.raises(TypeError, match="got a request"):
        Step.batch("a", "a", [request])
    with pytest.raises(TypeError, match="got one payload"):
        Step.batch("a", "a", {"file": "a"})


def test_a_handler_reads_typed_results(app: kelpie.App) -> None:
    @app.task
    def day() -> date:
        return date.min

    @app.task
    def plain() -> list[Any]:
        job = kelpie.current_job()
        days = [job.result("one", day), *job.results("many", day)]
        return [job.flow, job.step, [d.day for d in days], [i.error for i in job.inputs()]]

    @app.task
    async def on_loop() -> list[Any]:
        job = kelpie.current_job()
        days = [await job.aresult("one", day), *[d async for d in job.aresults("many", day)]]
        return [job.flow, job.step, [d.day for d in days], [i.error async for i in job.ainputs()]]

    inputs: Any = {"one": [date(2030, 1, 1)], "many": [OSError("boom"), "2030-01-02"], "none": []}
    with Recorder(app) as recorder:
        for request in plain.request(), on_loop.request():
            job = recorder.enqueue_step("last", request, inputs=inputs)
            asyncio.run(recorder.adrain())
            assert job.result == ["test", "last", [1, 2], ["", "boom", ""]]


@pytest.mark.parametrize(
    ("inputs", "error"),
    [
        (None, "has no inputs"),
        ({"b": [1]}, "step a is not in the inputs"),
        ({"a": [OSError()]}, "has no completed job"),
        ({"a": [1, 2]}, "more than one"),
        ({"a": ["1"]}, "does not fit task read"),
    ],
)
def test_a_missing_result_makes_the_job_dead(app: kelpie.App, inputs: Any, error: str) -> None:
    @app.task
    def read() -> int:
        return kelpie.current_job().result("a", read)

    with Recorder(app) as recorder:
        recorder.enqueue_step("last", read.request(), inputs=inputs)
        with pytest.raises(kelpie.Discard, match=error):
            recorder.drain()


def test_only_the_completing_attempt_adds_jobs(app: kelpie.App) -> None:
    @app.task(group="g")
    def scan() -> None:
        job = kelpie.current_job()
        job.add("work", job.attempt)
        job.hold_group(1)
        assert job.attempt == 2

    with Recorder(app) as recorder:
        job = recorder.enqueue_step("scan", scan.request(), adds_to="work")
        recorder.drain()
    assert (job.added, job.hold) == ([("work", 2)], 1)


@pytest.mark.parametrize(
    ("step", "payloads", "error"),
    [
        ("other", [1], "not in adds_to"),
        ("work", [object()], "not JSON"),
        ("work", [1] * 10_001, "at most 10,000"),
        ("work", ["x" * (1 << 19)] * 2, "1 MiB"),
    ],
    ids=["step", "payload", "count", "size"],
)
def test_a_bad_added_job_is_fatal(app: kelpie.App, step: str, payloads: Any, error: str) -> None:
    @app.task
    def scan() -> None:
        for payload in payloads:
            kelpie.current_job().add(step, payload)

    with Recorder(app) as recorder:
        job = recorder.enqueue_step("scan", scan.request(), adds_to="work")
        with pytest.raises(kelpie.Discard, match=error):
            recorder.drain()
    assert (job.state, job.added) == ("dead", [])


def test_a_later_page_that_fails_snoozes_the_job(app: kelpie.App) -> None:
    @app.task
    def count() -> int:
        return len(list(kelpie.current_job().inputs()))

    def read(request: dict[str, str]) -> dict[str, Any]:
        if "cursor" in request:
            raise kelpie.Unavailable("away")
        return {"inputs": [], "next": "1"}

    job = kelpie.Job({"id": "1", "lease": "l", "inputs": True}, lambda *_: None, read)
    settlement = run(app._hooks, app._handlers["count"], job).settlement
    assert json.loads(settlement or "") == {"outcome": "snoozed", "after": "2000ms"}


def test_a_node_warns_of_a_step_that_is_always_skipped(node: str) -> None:
    app = kelpie.App(node)
    steps = [
        Step.batch("main", "echo"),
        Step.batch("fallback", "echo", after="main", when="failed"),
        Step.batch("ship", "echo", after=["main", "fallback"]),
    ]
    with pytest.warns(RuntimeWarning, match="step ship is always skipped"):
        app.start_flow(steps)


def test_an_outdated_step_runs_again_on_request(node: str) -> None:
    app = kelpie.App(node)
    send = Step.batch("send", "fail", ["no"], max_attempts=1)
    flow = app.start_flow([send, Step.batch("alarm", "echo", [1], after="send", when="failed")])
    for retry, outdated in [(flow.retry, True), (flow.retry_outdated, False)]:
        flow.wait(60)
        retry()
        assert [step.outdated for step in flow.wait(60).steps] == [False, outdated]


def test_a_step_has_its_times_and_says_what_it_waits_for(node: str) -> None:
    steps = [
        Step.batch("first", "echo", [1]),
        Step.batch("later", "echo", [2], after="first", delay=3600),
        Step.batch("last", "echo", [3], after="later"),
    ]
    flow = kelpie.App(node).start_flow(steps)
    deadline = time.monotonic() + 60
    while True:
        first, later, last = flow.get().steps
        if later.wait and later.wait.reason.startswith("its due time"):
            break
        assert time.monotonic() < deadline, later
        time.sleep(0.01)
    assert first.started_at is not None
    assert first.finished_at is not None
    assert first.started_at <= first.finished_at <= later.wait.since
    assert (later.wait.job, later.wait.stuck) == (next(flow.jobs("later")).id, False)
    assert (first.wait, later.finished_at, last.started_at, last.wait) == (None, None, None, None)
    flow.cancel()
