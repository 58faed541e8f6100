"""The option of Recorder that runs each completed attempt again."""

import asyncio

import pytest

import kelpie
from kelpie.testing import Recorder


@pytest.mark.parametrize("is_async", [False, True])
def test_only_the_second_run_counts(app: kelpie.App, is_async: bool) -> None:
    runs, calls = [], []

    def first() -> int:
        calls.append(kelpie.current_job().fence)
        return calls[-1]

    @app.task(keep_result=True)
    def charge() -> int:
        job = kelpie.current_job()
        runs.append((job.attempt, job.fence, job.once("first", first)))
        return job.fence

    @app.task
    def scan() -> None:
        kelpie.current_job().add("next", kelpie.current_job().fence)

    with Recorder(app, twice=True) as recorder:
        charge.enqueue()
        step = recorder.enqueue_step("scan", scan.request(), adds_to="next")
        asyncio.run(recorder.adrain()) if is_async else recorder.drain()
    assert (calls, runs) == ([1, 2], [(1, 2, 2), (1, 3, 2)])
    assert [(job.state, job.errors) for job in recorder.jobs] == [("completed", [])] * 2
    assert (recorder.jobs[0].result, step.added) == (3, [("next", 5)])


@pytest.mark.parametrize(
    ("max_attempts", "script", "attempts", "state"),
    [
        (1, "ok", [1], "completed"),
        (3, "fail ok ok", [1, 2, 2], "completed"),
        (3, "ok fail ok ok", [1, 1, 2, 2], "completed"),
        (3, "ok discard", [1, 1], "dead"),
        (3, "snooze", [1], "delayed"),
        (3, "cancel", [1], "cancelled"),
    ],
)
def test_only_a_completed_attempt_runs_again(
    app: kelpie.App, max_attempts: int, script: str, attempts: list[int], state: str
) -> None:
    actions, seen = script.split(), []
    errors = {"fail": OSError(), "discard": kelpie.Discard(), "snooze": kelpie.Snooze(1)}

    @app.task(max_attempts=max_attempts)
    def act() -> None:
        job, action = kelpie.current_job(), actions.pop(0)
        seen.append(job.attempt)
        if action == "cancel":
            app.job(job.queue, job.id).cancel()
        if action in errors:
            raise errors[action]

    with Recorder(app, twice=True) as recorder:
        act.enqueue()
        recorder.drain(raise_errors=False)
    assert (seen, recorder.jobs[0].state) == (attempts, state)


def test_keys_and_ids_keep_a_second_run_from_enqueueing_again(app: kelpie.App) -> None:
    refused = []

    @app.task
    def mail(way: str) -> None: ...

    @app.task
    def order() -> None:
        mail.enqueue("plain")
        mail.options(idempotency_key="k").enqueue("key")
        app.enqueue_many([mail.request("batch")] * 2, idempotency_key="b")
        try:
            mail.options(id="m").enqueue("id")
        except kelpie.JobExists:
            refused.append("id")

    with Recorder(app, twice=True) as recorder:
        order.enqueue()
        recorder.drain()
    ways = [job.payload["way"] for job in recorder.jobs[1:]]
    assert (ways, refused) == (["plain", "key", "batch", "batch", "id", "plain"], ["id"])
