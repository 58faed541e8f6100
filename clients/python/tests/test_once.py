"""The ends of an attempt that uses `once`, its room, and its warnings."""

import asyncio
import contextlib
import functools
import re
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from typing import Any

import pytest
from attempts import TIMEOUT, Attempt, Attempts
from programs import PATIENCE

import kelpie
from kelpie._ending import stop
from kelpie.testing import Recorder

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
DAY = date(2030, 1, 2)


@pytest.fixture
def attempts(node: str) -> Attempts:
    return Attempts(kelpie.App(node, token=""), uuid.uuid4().hex)


async def one() -> int:
    await asyncio.sleep(0)
    return 1


@pytest.mark.parametrize("order", [1, -1])
def test_a_wait_lets_a_parallel_chain_finish(attempts: Attempts, order: int) -> None:
    async def handler(job: Attempt) -> None:
        async def chain() -> None:
            await job.aonce("draft", one)
            await job.aonce("ask", one)

        await asyncio.gather(*[chain(), job.async_wait_for("approved", 60)][::order])

    assert attempts.run(handler)["signal"] == "approved"
    assert (attempts.saved(), attempts.lines) == ({"draft": 1, "ask": 1}, [])


def test_a_wait_in_a_once_ends_the_attempt_and_no_undo_runs(attempts: Attempts) -> None:
    refunds: list[int] = []

    def handler(job: Attempt) -> None:
        try:
            job.once("ship", lambda: job.wait_for("approved", 60))
        except BaseException:
            job.once("refund", lambda: refunds.append(1))
            raise

    assert attempts.run(handler)["signal"] == "approved"
    assert refunds == []
    (warning,) = attempts.lines
    assert "the wait for approved is inside the function of a once" in warning


@pytest.mark.parametrize(
    ("error", "outcome"),
    [(kelpie.Snooze(60), "snoozed"), (kelpie.Discard(), "dead"), (OSError(), "failed")],
)
def test_an_error_lets_a_once_finish(attempts: Attempts, error: Exception, outcome: str) -> None:
    async def fail() -> None:
        raise error

    async def handler(job: Attempt) -> None:
        await asyncio.gather(job.aonce("a", lambda: job.aonce("b", one)), fail())

    assert attempts.run(handler)["outcome"] == outcome
    assert attempts.saved() == {"a": 1, "b": 1}


def test_a_cancelled_task_saves_its_result(attempts: Attempts) -> None:
    async def handler(job: Attempt) -> None:
        async def pay() -> int:
            task.cancel()
            return 7

        task = asyncio.create_task(job.aonce("pay", pay))
        await asyncio.wait([task])
        assert await job.aonce("pay", one) == 7

    assert attempts.run(handler) == {"outcome": "completed"}


def test_a_stop_ends_the_waits_for_a_function_that_hangs(attempts: Attempts) -> None:
    async def handler(job: Attempt) -> None:
        async def hang() -> None:
            await job.asave("page", 1)
            job.now = TIMEOUT / 2
            job.has_decided.clear()
            is_late.set()
            await asyncio.to_thread(job.has_decided.wait, PATIENCE)
            stop(job, "the time is over")
            await asyncio.Event().wait()

        async def move() -> None:
            await is_late.wait()
            await job.aonce("next", one)

        is_late = asyncio.Event()
        job.now = 1  # so the function is not overdue at half time
        await asyncio.gather(job.aonce("hang", hang), move())

    attempts.run(handler)
    assert (attempts.last._ending, attempts.saved()) == (None, {"page": 1})


def test_a_once_in_a_pool_does_not_wait_for_its_parent_in_another(attempts: Attempts) -> None:
    def handler(job: Attempt) -> None:
        def parent() -> int:
            job.save("page", 1)
            job.now = TIMEOUT / 2
            return inner.submit(job.once, "child", threading.get_ident).result()

        with ThreadPoolExecutor() as outer, ThreadPoolExecutor() as inner:
            outer.submit(job.once, "parent", parent).result()

    assert attempts.run(handler) == {"outcome": "completed"}


@pytest.mark.parametrize(("size", "calls"), [(1, 199), (65536 - 2 - 11, 2)])
def test_without_room_no_function_is_called(attempts: Attempts, size: int, calls: int) -> None:
    sent: list[int] = []

    async def send() -> None:
        sent.append(1)

    async def handler(job: Attempt) -> None:
        await job.asave("text", "x" * size)
        await asyncio.gather(*(job.aonce(f"mail{n}", send) for n in range(205)))

    settlement = attempts.run(handler)
    assert "keep a cursor with save" in settlement["error"]
    assert (settlement["outcome"], len(sent), len(attempts.saved())) == ("dead", calls, calls + 1)


def swallow(job: Attempt, saves: int = 1) -> None:
    job.stops_at = 0
    for page in range(saves):
        with contextlib.suppress(BaseException):
            job.save("page", page)


async def wait_for_two(job: Attempt) -> None:
    async def until_warned() -> None:
        while not job.lines and not job._stop:
            await asyncio.sleep(0.001)

    waits = job.async_wait_for("a", 60), job.async_wait_for("b", 60)
    await asyncio.gather(job.aonce("open", until_warned), *waits)


@pytest.mark.parametrize(
    ("handler", "warning"),
    [
        (lambda job: [job.wait_for("go", 1) for _ in range(3)], "waits for go again"),
        (wait_for_two, "one name at a time"),
        (swallow, "goes on after a move"),
        (
            lambda job: [call() for call in (functools.partial(swallow, job, 9), job.check)],
            "goes on",
        ),
        (lambda job: [job.load("a", {}), job.save("a", {1: 1}), job.save("a", {2: 1})], "a: int"),
        (lambda job: job.save("a", DAY), "save a: date arrives as str; pass as_type"),
        (lambda job: job.once("a", lambda: (1,)), "once a: tuple arrives as list"),
        (lambda job: job.once("a", lambda: DAY, as_type=date), None),
        (lambda job: [job.load("a", set()), job.save("a", {1})], None),
        (lambda job: [job.save("a", {1: 1}), job.load("a", as_type=dict[int, int])], None),
    ],
)
def test_warnings(
    attempts: Attempts, handler: Callable[[Attempt], Any], warning: str | None
) -> None:
    attempts.handle.signal("go")
    assert "error" not in attempts.run(handler)
    assert [str(warning) in line for line in attempts.lines] == ([True] if warning else [])


def test_values_for_others_are_checked(app: kelpie.App, caplog: pytest.LogCaptureFixture) -> None:
    name = uuid.uuid4().hex

    @app.task
    def spread(day: date) -> None:
        kelpie.current_job().add("checked", spread.payload(day))
        kelpie.current_job().add(name, {"day": day})

    with Recorder(app) as recorder:
        for _ in range(2):
            app.enqueue(name, {1: 2}).signal(name, DAY)
        recorder.enqueue_step("first", spread.request(DAY), adds_to=["checked", name])
        recorder.drain()
    assert [text.split(";")[0] for text in caplog.messages] == [
        f"the payload of kind {name}: int arrives as str",
        f"signal {name}: date arrives as str",
        f"the payload for step {name}: date arrives as str",
    ]


@pytest.mark.parametrize("kind", ["plain", "on_loop"])
def test_middleware_can_use_once_after_the_handler(app: kelpie.App, kind: str) -> None:
    @app.middleware
    def notify(job: kelpie.Job) -> Iterator[None]:
        job.once("begin", int)
        yield
        job.once("end", int)

    app.task("plain")(lambda: None)
    app.task("on_loop")(one)
    with Recorder(app) as recorder:
        app.enqueue(kind)
        recorder.drain()
    assert recorder.jobs[0].saved == {"begin": 0, "end": 0}


@pytest.mark.parametrize("is_batch", [False, True])
def test_the_node_hears_of_a_full_queue(attempts: Attempts, node: str, is_batch: bool) -> None:
    app, queue = kelpie.App(node, token="", retry_for=0), attempts.handle.queue
    app.queue(queue)._change(capacity=1)

    def handler(job: Attempt) -> None:
        try:
            if is_batch:
                app.enqueue_many([app.job_request("mail", queue=queue)] * 2)
            app.enqueue("mail", queue=queue)
        except kelpie.KelpieError as error:
            raise RuntimeError("a long message\n" * 500) from error

    error = attempts.run(handler)["error"]
    assert re.search("enqueue in queue .*the queue is full", error), error[:1100]


def test_the_worker_logs_each_unstored_name(
    attempts: Attempts, caplog: pytest.LogCaptureFixture
) -> None:
    names = [uuid.uuid4().hex for _ in range(2)]
    attempts.run(lambda job: [job.once(name, object) for name in names])
    assert re.findall(r"once (\w+): its result is not stored", caplog.text) == names


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("state", ["completed", "delayed"])
def test_a_drain_leaves_a_once_that_never_ends(
    app: kelpie.App, is_async: bool, state: str, caplog: pytest.LogCaptureFixture
) -> None:
    started, over = threading.Event(), threading.Event()
    siblings = []

    def hang() -> None:
        started.set()
        over.wait(PATIENCE)

    def plain() -> None:
        job = kelpie.current_job()
        pool.submit(job.once, "hang", hang)
        started.wait(PATIENCE)
        if state == "delayed":
            job.wait_for("go", 60)

    async def on_loop() -> None:
        job, loop = kelpie.current_job(), asyncio.get_running_loop()
        call = job.aonce("hang", lambda: loop.run_in_executor(pool, hang))
        siblings.append(asyncio.create_task(call))
        await asyncio.to_thread(started.wait, PATIENCE)
        if state == "delayed":
            await job.async_wait_for("go", 60)

    with ThreadPoolExecutor() as pool, Recorder(app) as recorder:
        (app.task(on_loop) if is_async else app.task(plain)).enqueue()
        asyncio.run(recorder.adrain()) if is_async else recorder.drain()
        over.set()
    assert recorder.jobs[0].state == state
    assert "once hang has not ended" in caplog.text
