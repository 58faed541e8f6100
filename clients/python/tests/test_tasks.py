"""Tasks and their options. mypy judges this file too: an ignore that it does not need fails."""

import asyncio
import inspect
import json
import pickle
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

import kelpie
from kelpie.testing import Recorder

app = kelpie.App()


@app.task("image.resize", queue="images", max_attempts=5, keep_result=True)
def resize(file: str, width: int = 200) -> str:
    """Shrinks a file."""
    return f"{file}@{width}"


@app.task
async def ping(self: str, **more: int) -> int:
    return len(more)


def test_a_task_stays_a_function() -> None:
    assert resize("a") == "a@200"
    assert asyncio.run(ping("a", b=1)) == 1
    assert resize.__doc__ == "Shrinks a file."
    assert list(inspect.signature(resize).parameters) == ["file", "width"]


def test_the_payload_names_the_arguments_that_were_given() -> None:
    assert json.loads(resize.request("a").body) == {
        "kind": "image.resize",
        "queue": "images",
        "max_attempts": 5,
        "await": True,
        "payload": {"file": "a"},
    }
    assert json.loads(ping.request(self="a", delay=1).body) == {
        "kind": "ping",
        "queue": "default",
        "payload": {"self": "a", "delay": 1},
    }


@pytest.mark.parametrize(
    ("options", "fields"),
    [
        ({"delay": 1.5, "priority": 0}, {"delay": "1500ms", "priority": 0}),
        ({"delay": -1}, {"delay": "0ms"}),
        ({"delay": float("nan")}, {"delay": "0ms"}),
        ({"timeout": timedelta(minutes=1)}, {"timeout": "60000ms"}),
        ({"at": datetime(2030, 1, 2, tzinfo=timezone.utc)}, {"at": "2030-01-02T00:00:00+00:00"}),
        ({"keep_result": False, "unique": None, "idempotency_key": "k", "traceparent": "t"}, {}),
    ],
)
def test_options_become_fields(options: kelpie.JobOptions, fields: dict[str, Any]) -> None:
    body = json.loads(app.job_request("a", **options).body)
    assert body == {"kind": "a", "queue": "default", **fields}


def test_mypy_sees_arguments_options_and_results() -> None:
    with Recorder(app) as recorder:
        handle = resize.options(delay=1).enqueue("a", width=1)
        awaited: kelpie.JobHandle[int] = ping.enqueue("a")
        recorder.drain()
        text: str = handle.result()
        wrong: int = handle.result()  # type: ignore[assignment]
        assert (text, str(wrong), awaited.queue) == ("a@1", "a@1", "default")
        with pytest.raises(TypeError, match="argument file does not fit"):
            resize.enqueue(1)  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="argument width does not fit"):
            resize.options(delay=1).enqueue("a", width="1")  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="argument self does not fit"):
            asyncio.run(ping.options(delay=1).aenqueue(1))  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="expected str, got NoneType"):
            resize.request(None)  # type: ignore[arg-type]
        with pytest.raises(TypeError, match=r"task image\.resize: missing a required argument"):
            resize.enqueue()  # type: ignore[call-arg]
        with pytest.raises(TypeError, match="unknown option 'countdown'"):
            resize.options(countdown=1)  # type: ignore[call-arg]
        with pytest.raises(ValueError, match="delay='1m': must be seconds or a timedelta"):
            resize.options(delay="1m")  # type: ignore[arg-type]


def test_arguments_are_bound_as_in_a_call(app: kelpie.App) -> None:
    @app.task
    def take(a: int, b: int = 0, *, c: int = 0) -> None: ...

    payload: Any = take.payload
    assert list(payload(c=3, b=2, a=1).items()) == [("a", 1), ("b", 2), ("c", 3)]
    assert payload(1, c=3) == {"a": 1, "c": 3}
    for args, name in [((1, 2, 3), "c"), ((1,), "a"), ((1,), "d"), ((), "b")]:
        with pytest.raises(TypeError, match="task take: "):
            payload(*args, **{name: 1})


def test_mistakes_fail_where_they_are_made() -> None:
    def variadic(*files: str) -> None: ...

    with pytest.raises(ValueError, match="time zone"):
        resize.options(at=datetime(2030, 1, 2))
    with pytest.raises(ValueError, match="queue '': must be"):
        resize.options(queue="")
    with pytest.raises(ValueError, match="printable ASCII"):
        resize.options(idempotency_key="é")
    with pytest.raises(ValueError, match="must not be empty"):
        app.job("images", "").cancel()
    with pytest.raises(ValueError, match="resize has it already"):
        app.task("image.resize")(lambda: None)
    with pytest.raises(ValueError, match="kind 'a:b': must be"):
        app.task("a:b")(lambda: None)
    with pytest.raises(TypeError, match=r"\*files"):
        app.task(variadic)
    with pytest.raises(TypeError, match="the type object is not JSON"):
        app.job_request("a", object())
    with pytest.raises(LookupError, match="no job runs here"):
        kelpie.current_job()


def test_a_result_that_is_not_kept_fails_at_once() -> None:
    with Recorder(app), pytest.raises(kelpie.ResultNotKept, match="keep_result"):
        ping.enqueue("a").result()


def test_errors_survive_pickle() -> None:
    for error in kelpie.BadInput("a", 422), kelpie.OutcomeUnknown("a", "k"), kelpie.RetryIn(1, "a"):
        copy = pickle.loads(pickle.dumps(error))
        assert (str(copy), vars(copy)) == ("a", vars(error))
