"""Metadata and the enqueue hook."""

import asyncio
import threading
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from programs import PATIENCE

import kelpie
from kelpie import Step
from kelpie._batches import body_of, parts_of
from kelpie.testing import Recorder


def echo(value: Any = None) -> dict[str, str]:
    return kelpie.current_job().meta


def test_pairs_of_the_task_the_call_and_the_hook_are_combined(app: kelpie.App) -> None:
    task = app.task(meta={"a": "task", "b": "task", "c": "task"}, keep_result=True)(echo)

    @app.on_enqueue
    def tag(request: kelpie.Request[Any]) -> None:
        request.meta.update(b=request.meta["b"] + "+hook", user=17, absent=None)

    request = task.options(meta={"b": "call", "c": None}).request()
    with Recorder(app) as recorder:
        handles = app.enqueue_many([request, request])
        recorder.drain()
        want = {"a": "task", "b": "call+hook", "user": "17"}
        assert [handle.result() for handle in handles] == [want, want]
    assert recorder.jobs[0].meta == want
    assert request.meta == {"a": "task", "b": "call"}


def test_the_hook_runs_in_the_callers_thread_for_all_but_schedules(app: kelpie.App) -> None:
    task, threads = app.task(echo), set[int]()

    @app.on_enqueue
    def tag(request: kelpie.Request[Any]) -> None:
        threads.add(threading.get_ident())
        request.meta["kind"] = request.kind

    async def main() -> None:
        await task.aenqueue()
        await app.aenqueue_many([task.request()])
        steps = [Step.job("a", task.request()), Step.batch("b", "other", [1], meta={"x": "y"})]
        await app.astart_flow(steps, id="f")

    with Recorder(app) as recorder:
        asyncio.run(main())
        recorder.enqueue_step("a", task.request())
        app.set_schedule("s", "@daily", task.options(meta={"x": "y"}).request())
    row = kelpie.Outbox("sqlite").insert(task.request())

    assert threads == {threading.get_ident()}
    assert [job.meta for job in recorder.jobs] == [{"kind": "echo"}] * 3
    metas = [line.get("meta") for line in recorder.flows["f"]]
    assert metas == [{"kind": "echo"}, {"kind": "other", "x": "y"}, None]
    assert recorder.schedules["s"]["meta"] == {"x": "y"}
    assert row.args[-1] == '{"meta":{"kind":"echo","kelpie.task":"test_meta.echo"}}'


@pytest.mark.parametrize(
    ("meta", "message"),
    [
        ({1: "a"}, "key 1: must be"),
        ({"a\n": ""}, "must be 1 to 64"),
        ({"a": 1.5}, "a must be a string, not float"),
        ({"a": "\ud800"}, "a must be UTF-8"),
        ({"a": "é" * 129}, "a has 258 bytes"),
    ],
)
def test_a_bad_pair_is_refused_unless_a_hook_adds_it(
    app: kelpie.App, meta: Any, message: str
) -> None:
    with Recorder(app) as recorder:
        with pytest.raises(ValueError, match=message):
            app.enqueue("a", meta=meta)
        app.on_enqueue(lambda request: request.meta.update(meta, z="hook"))
        changed = app.job_request("a")
        changed.meta.update(meta)
        with pytest.raises(ValueError, match=message):
            app.enqueue_many([app.job_request("a"), changed])
        app.enqueue("a")
        app.enqueue("a", meta={"a": "call"})
    assert [job.meta for job in recorder.jobs] == [{"z": "hook"}, {"a": "call", "z": "hook"}]


@pytest.mark.parametrize(
    "full", [dict.fromkeys("abcdefghijklmnop", ""), dict.fromkeys("ab", "x" * 255)]
)
def test_the_pairs_of_the_call_get_the_room(
    app: kelpie.App, full: Any, caplog: pytest.LogCaptureFixture
) -> None:
    app.on_enqueue(lambda request: request.meta.update({uuid.uuid4().hex: "secret"}))
    with Recorder(app) as recorder:
        app.enqueue_many([app.job_request(uuid.uuid4().hex, meta=full)] * 3)
    assert [job.meta for job in recorder.jobs] == [full] * 3
    assert caplog.text.count("goes without the pair") == 1
    assert "secret" not in caplog.text


def test_broken_tracing_fails_no_job(app: kelpie.App, monkeypatch: pytest.MonkeyPatch) -> None:
    propagator = "opentelemetry.trace.propagation.tracecontext.TraceContextTextMapPropagator"
    monkeypatch.setattr(f"{propagator}.inject", None)
    monkeypatch.setattr(f"{propagator}.extract", None)
    with Recorder(app) as recorder:
        app.task(traceparent=f"00-{'1' * 32}-{'2' * 16}-01")(echo).enqueue()
        recorder.drain()
    assert recorder.jobs[0].state == "completed"


def test_an_async_hook_is_refused(app: kelpie.App) -> None:
    async def tag(request: kelpie.Request[Any]) -> None:
        request.meta["a"] = "b"

    with pytest.raises(TypeError, match="plain def"):
        app.on_enqueue(tag)


@pytest.fixture
def online(node: str) -> Iterator[kelpie.App]:
    app = kelpie.App(node, request_timeout=PATIENCE)
    yield app
    app.close()


def test_a_repeat_with_other_metadata_stores_nothing(online: kelpie.App) -> None:
    queue = uuid.uuid4().hex

    def jobs(tag: str | None) -> list[kelpie.Request[Any]]:
        return [online.job_request("a", "x" * 950, queue=queue, meta={"tag": tag})] * 1100

    sizes = [len(body_of([*[None] * skip, *part])) for part, skip in parts_of(jobs("y" * 256))]
    assert len(sizes) == 3
    assert max(sizes) < 1 << 20
    first, second = (online.enqueue_many(jobs(t), idempotency_key="k") for t in ("y" * 256, None))
    assert [handle.id for handle in first] == [handle.id for handle in second]
    assert len({handle.id for handle in first}) == 1100


def test_a_part_of_a_batch_keeps_the_errors_of_its_jobs(online: kelpie.App) -> None:
    queue = uuid.uuid4().hex
    job = online.job_request("a", "x" * 950, queue=queue, meta={"tag": "y" * 256})
    room = len(next(parts_of([job] * 900))[0])
    online.enqueue("a", queue=queue)
    online.request("PATCH", f"/v1/queues/{queue}", {"capacity": 1 + room})
    with pytest.raises(kelpie.BatchError) as raised:
        online.enqueue_many([job] * 900)
    kinds = [type(outcome) for outcome in raised.value.outcomes]
    assert kinds == [kelpie.JobHandle] * room + [kelpie.QueueFull] * (900 - room)
