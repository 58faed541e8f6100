import asyncio
import builtins
from pathlib import Path
from typing import Any

import pytest
from programs import python, worker

import kelpie
from kelpie.testing import Recorder


def group(*errors: Exception) -> Exception:
    """Python 3.10 has no groups, and libraries bring their own."""
    found = getattr(builtins, "ExceptionGroup", None)
    fields = {"exceptions": errors}
    made: Exception = (found or type("BaseExceptionGroup", (Exception,), fields))("", errors)
    return made


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("error", "attempts"),
    [
        (ConnectionError(), 3),
        (ConnectionResetError(), 3),
        (ValueError(), 1),
        (kelpie.RetryIn(5), 3),
        (kelpie.Discard(), 1),
        (kelpie.Unavailable(), 3),
        (kelpie.OutcomeUnknown(""), 3),
        (group(ConnectionError(), group(BrokenPipeError())), 3),
        (group(ConnectionError(), ValueError()), 1),
    ],
)
def test_only_the_named_errors_are_retried(
    app: kelpie.App, error: Exception, attempts: int, is_async: bool
) -> None:
    def plain() -> None:
        raise error

    async def awaiting() -> None:
        await asyncio.sleep(0)
        raise error

    reported: list[BaseException] = []
    app.on_error(lambda _, error: reported.append(error))
    task = app.task(retry_on=(ConnectionError,))(awaiting if is_async else plain)
    with Recorder(app) as recorder:
        task.enqueue()
        recorder.drain(raise_errors=False)
    assert recorder.jobs[0].state == "dead"
    assert recorder.jobs[0].errors == reported == [error] * attempts


def test_the_log_has_the_stack_of_an_error_that_is_not_retried(
    app: kelpie.App, caplog: pytest.LogCaptureFixture
) -> None:
    @app.task(retry_on=ConnectionError)
    def divide() -> float:
        return 1 / 0

    with Recorder(app) as recorder:
        divide.enqueue()
        recorder.drain(raise_errors=False)
    assert "is dead in attempt 1 of 3: ZeroDivisionError" in caplog.text
    assert "return 1 / 0" in caplog.text


def test_a_snooze_is_no_error(app: kelpie.App) -> None:
    @app.task(retry_on=())
    def later() -> None:
        raise kelpie.Snooze(60)

    with Recorder(app) as recorder:
        handle = later.enqueue()
        assert handle.state() == "waiting"
        recorder.drain()
        assert (handle.state(), handle.progress()) == ("delayed", None)


@pytest.mark.parametrize("wrong", ["OSError", [OSError], OSError(), (OSError, int)])
def test_a_wrong_value_is_named(app: kelpie.App, wrong: Any) -> None:
    with pytest.raises(TypeError, match=r"task send: retry_on=.*must be a class of exceptions"):
        app.task("send", retry_on=wrong)(lambda: None)


TIMES_OUT = """
import asyncio, time, kelpie

app = kelpie.App()
task = app.task(queue="retry-on", retry_on=KeyError, timeout=1, backoff_base=0.01, keep_result=True)

@task
def plain() -> int:
    if kelpie.current_job().attempt == 1:
        time.sleep(3600)
    return kelpie.current_job().attempt

@task
async def awaiting() -> int:
    if kelpie.current_job().attempt == 1:
        await asyncio.sleep(3600)
    return kelpie.current_job().attempt
"""


def test_a_time_out_is_retried(project: Path) -> None:
    (project / "slow.py").write_text(TIMES_OUT)
    with worker("slow:app", "--concurrency=1"):
        for task in "plain", "awaiting":
            python("-c", f"import slow; assert slow.{task}.enqueue().result() > 1")
