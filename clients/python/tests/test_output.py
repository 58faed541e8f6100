"""The output of jobs in a Recorder. The conformance suite tests it with real nodes."""

import asyncio

import pytest

import kelpie
from kelpie.testing import Recorder


def answer(fails: int) -> None:
    job = kelpie.current_job()
    job.write(f"attempt {job.attempt}: ")
    job.write("grün")
    if job.attempt <= fails:
        raise kelpie.RetryIn(0)


def test_a_recorder_has_the_output_of_the_last_attempt(app: kelpie.App) -> None:
    task = app.task(keep_result=True)(answer)

    async def follow() -> list[kelpie.OutputPart]:
        return [part async for part in handle.aoutput()]

    with Recorder(app) as recorder:
        handle = task.enqueue(1)
        with pytest.raises(TimeoutError, match="drain"):
            list(handle.output())
        recorder.drain(raise_errors=False)
        assert list(handle.output()) == [kelpie.OutputPart("attempt 2: grün")]
        assert asyncio.run(follow()) == list(handle.output())
    assert recorder.jobs[0].output == "attempt 2: grün"


def approve(fails: bool) -> None:
    job = kelpie.current_job()
    job.write(f"run {job.attempt}, ")
    job.wait_for("go", timeout=60)
    if fails and job.attempt == 1:
        raise kelpie.RetryIn(0)


@pytest.mark.parametrize(("fails", "want"), [(False, "run 1, run 1, "), (True, "run 2, ")])
def test_the_output_outlasts_a_wait_but_no_failure(app: kelpie.App, fails: bool, want: str) -> None:
    task = app.task(keep_result=True)(approve)
    with Recorder(app) as recorder:
        handle = task.enqueue(fails)
        recorder.drain()
        handle.signal("go", True)
        recorder.drain(raise_errors=False)
        assert list(handle.output()) == [kelpie.OutputPart(want)]


def test_the_loop_ends_as_the_result_does(app: kelpie.App) -> None:
    task, texts = app.task(keep_result=True, max_attempts=1)(answer), list[str]()
    with Recorder(app) as recorder:
        handle = task.enqueue(1)
        recorder.drain(raise_errors=False)
        with pytest.raises(kelpie.JobDead):
            texts.extend(part.text for part in handle.output())
        assert texts == ["attempt 1: grün"]


def test_a_job_without_keep_result_can_be_followed_if_it_writes(app: kelpie.App) -> None:
    @app.task()
    def say(text: str) -> None:
        kelpie.current_job().write(text)

    with Recorder(app) as recorder:
        loud, silent = say.enqueue("hello"), say.enqueue("")
        recorder.drain()
        assert list(loud.output()) == [kelpie.OutputPart("hello")]
        with pytest.raises(kelpie.ResultNotKept):
            list(silent.output())
