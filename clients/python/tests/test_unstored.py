"""Results of `once` that cannot be stored."""

import asyncio
import contextlib
import copy
import json
import operator
import os
import pickle
import pprint
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from attempts import GRACE, TIMEOUT, Attempt, Attempts

import kelpie
from kelpie._errors import TooLarge
from kelpie.testing import Recorder

DEAD = "Discard: the handler uses the result of once pay"
COMPLETED = {"outcome": "completed"}


@pytest.fixture
def attempts(node: str) -> Attempts:
    return Attempts(kelpie.App(node, token=""), uuid.uuid4().hex)


@pytest.fixture
def later(attempts: Attempts) -> Attempts:
    """Its first attempt could not store the result of the `once` pay."""

    def first(job: Attempt) -> None:
        job.once("pay", object)
        raise kelpie.Snooze(0)

    attempts.run(first)
    return attempts


def pay(job: kelpie.Job) -> Any:
    return job.once("pay", pytest.fail, as_type=dict[str, int])


@pytest.mark.parametrize(
    "result", [object(), "x" * 70000, "x" * 40000], ids=["type", "size", "room"]
)
def test_only_the_first_attempt_gets_the_result(attempts: Attempts, result: Any) -> None:
    got = []

    def handler(job: kelpie.Job) -> None:
        job.save("text", "x" * 40000)
        assert job.once("nothing", lambda: None) is None
        got.append(job.once("pay", lambda: result, as_type=str))
        raise kelpie.Snooze(0)

    for _ in range(2):
        assert attempts.run(handler)["outcome"] == "snoozed"
    assert (got[0], attempts.saved()["kelpie.unstored"]) == (result, ["pay"])
    assert repr(got[1]) == "<the result of once pay, which was not stored>"
    first, second = attempts.lines
    assert "once pay: its result is not stored" in first
    assert "once pay returns a placeholder" in second

    app = kelpie.App()
    task = app.task("pay")(lambda: handler(kelpie.current_job()))
    with Recorder(app) as recorder:
        task.enqueue()
        with pytest.raises(kelpie.Discard):
            recorder.drain()


USES: dict[str, Callable[[Any], object]] = {
    "attribute": lambda value: getattr(value, "id", None),
    "assignment": lambda value: setattr(value, "id", 1),
    "item": lambda value: value["id"],
    "call": lambda value: value(key=1),
    "iteration": list,
    "member": lambda value: 1 in value,
    "truth": bool,
    "len": len,
    "equality": lambda value: operator.eq(None, value),
    "order": lambda value: value > 1,
    "key": lambda value: {value: 1},
    "sum": lambda value: sum([1, value]),
    "text": str,
    "format": lambda value: f"{value}",
    "concatenation": lambda value: "a" + value,
    "number": float,
    "path": os.fspath,
    "json": lambda value: json.dumps([value]),
    "indented json": lambda value: json.dumps({"a": value}, indent=2),
    "pickle": pickle.dumps,
    "save": lambda value: kelpie.current_job().save("copy", [value]),
    "payload": lambda value: kelpie.App().job_request("mail", {"to": value}),
}


@pytest.mark.parametrize("use", USES)
def test_a_use_makes_the_job_dead_although_it_is_caught(later: Attempts, use: str) -> None:
    def handler(job: Attempt) -> None:
        value = pay(job)
        with contextlib.suppress(BaseException):
            USES[use](value)
        with contextlib.suppress(Exception):
            job.once("refund", int)

    settlement = later.run(handler)
    assert (settlement["outcome"], "refund" in later.saved()) == ("dead", False)
    assert settlement["error"].startswith(DEAD)


def test_a_loaded_placeholder_wins_over_a_later_error(later: Attempts) -> None:
    def handler(job: Attempt) -> None:
        try:
            job.load("pay", {}).get("id")
        except Exception:
            raise kelpie.Snooze(1) from None

    assert later.run(handler)["error"].startswith(DEAD)


def test_a_handler_may_pass_it_on(later: Attempts) -> None:
    def handler(job: Attempt) -> Any:
        with ThreadPoolExecutor() as pool:
            values = job.once("outer", lambda: [pool.submit(pay, job).result()])
        assert "once pay" in pprint.pformat(copy.deepcopy(values))
        return values[0]

    assert later.run(handler) == COMPLETED


def test_an_async_handler_may_pass_it_on(later: Attempts) -> None:
    async def handler(job: Attempt) -> None:
        def inner() -> Any:
            return asyncio.wait_for(job.aonce("pay", pytest.fail), 60)

        await asyncio.gather(job.aonce("outer", inner), job.aload("pay"))
        raise kelpie.Snooze(60)

    assert later.run(handler)["outcome"] == "snoozed"
    assert later.saved()["kelpie.unstored"] == ["pay", "outer"]


@pytest.mark.parametrize("value", [None, 7])
def test_a_saved_value_takes_its_place(later: Attempts, value: Any) -> None:
    def mend(job: Attempt) -> None:
        job.save("pay", value)
        raise kelpie.Snooze(0)

    def check(job: Attempt) -> None:
        assert job.once("pay", pytest.fail) == value

    later.run(mend)
    assert later.run(check) == COMPLETED


def test_null_is_stored_if_the_node_refuses_the_list(attempts: Attempts) -> None:
    def refuse(name: str) -> None:
        if name == "kelpie.unstored":
            raise TooLarge("a job has at most 64 KiB of values", 413)

    def handler(job: Attempt) -> None:
        job.before_save = refuse
        job.once("pay", object)
        raise kelpie.Snooze(60)

    assert attempts.run(handler)["outcome"] == "snoozed"
    assert attempts.saved() == {"pay": None}


def test_the_list_takes_no_room(attempts: Attempts) -> None:
    def handler(job: Attempt) -> None:
        job.save("text", "x" * (65536 - 2 - 8))
        job.once("pay", object)
        job.once("ship", object)

    assert attempts.run(handler) == COMPLETED


@pytest.mark.parametrize("call", ["save", "once"])
@pytest.mark.parametrize(
    ("facts", "outcome"),
    [
        ({"now": TIMEOUT * 0.6}, "completed"),
        ({"now": TIMEOUT * 0.6, "has_old_node": True}, "released"),
        ({"now": GRACE + 1, "drains_at": 0}, "completed"),
        ({"now": 30, "stops_at": 31 - GRACE / 2}, "completed"),
        ({"now": 30, "stops_at": 29 - GRACE / 2}, "released"),
    ],
    ids=["half time", "no extra time", "drain", "early in the grace", "late in the grace"],
)
def test_its_attempt_moves_only_if_it_would_be_cut_off(
    attempts: Attempts, call: str, facts: dict[str, Any], outcome: str
) -> None:
    def handler(job: Attempt) -> None:
        job.once("pay", object)
        vars(job).update(facts)
        job.save("page", 1) if call == "save" else job.once("ship", int)

    assert attempts.run(handler)["outcome"] == outcome
