"""kelpie.sentry, with the real SDK. Its transport keeps the events here."""

import asyncio
import json
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sentry_sdk
from programs import python
from sentry_sdk.envelope import Envelope
from sentry_sdk.transport import Transport

import kelpie
import kelpie.sentry
from kelpie.testing import Recorder


@pytest.fixture
def events(app: kelpie.App) -> Iterator[list[Any]]:
    events: list[Any] = []

    class Memory(Transport):
        def capture_envelope(self, envelope: Envelope) -> None:
            events.extend(filter(None, [envelope.get_event()]))

    sentry_sdk.init("http://key@127.0.0.1/1", transport=Memory, auto_enabling_integrations=False)
    kelpie.sentry.install(app)
    kelpie.sentry.install(app)
    yield events
    sentry_sdk.get_global_scope().set_client(None)


def crumbs(event: Any) -> list[str]:
    return [crumb["message"] for crumb in event["breadcrumbs"]["values"]]


@pytest.mark.parametrize("is_async", [False, True])
def test_each_failed_attempt_is_one_event_with_its_own_scope(
    app: kelpie.App, events: list[Any], is_async: bool
) -> None:
    def plain(user: str | None) -> None:
        if user:
            sentry_sdk.set_user({"id": user})
        sentry_sdk.add_breadcrumb(message=f"for {user}")
        raise ValueError(user)

    async def awaiting(user: str | None) -> None:
        await asyncio.sleep(0)
        plain(user)

    task: Any = app.task("bill", queue="money", max_attempts=2)(awaiting if is_async else plain)
    with Recorder(app) as recorder:
        first, second = task.enqueue("ada"), task.enqueue(None)
        recorder.drain(raise_errors=False)
    assert [event.get("user") for event in events] == [{"id": "ada"}] * 2 + [None] * 2
    assert [crumbs(event) for event in events] == [["for ada"]] * 2 + [["for None"]] * 2
    assert [event["tags"] for event in events] == [
        {"kelpie.kind": "bill", "kelpie.queue": "money", "kelpie.id": job.id, "kelpie.attempt": n}
        for job in (first, second)
        for n in (1, 2)
    ]
    assert {event["transaction"] for event in events} == {"bill"}
    assert {event["exception"]["values"][0]["type"] for event in events} == {"ValueError"}


def test_a_wanted_repeat_is_no_event_and_a_logged_error_is(
    app: kelpie.App, events: list[Any]
) -> None:
    @app.task
    def snooze() -> None:
        logging.getLogger("shop").error("not yet")
        raise kelpie.Snooze(60)

    @app.task
    def retry() -> None:
        raise kelpie.RetryIn(60)

    with Recorder(app) as recorder:
        snooze.enqueue(), retry.enqueue()
        recorder.drain(raise_errors=False)
    found = [(event["tags"]["kelpie.kind"], event["tags"]["kelpie.attempt"]) for event in events]
    assert found == [("snooze", 1), ("retry", 3)]


IN_A_WORKER = """
import asyncio, json, os, time, sentry_sdk, kelpie, kelpie.sentry

class ToFile(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            with open("events", "a") as file:
                file.write(json.dumps(event) + "\\n")

sentry_sdk.init("http://key@127.0.0.1/1", transport=ToFile, auto_enabling_integrations=False)
app = kelpie.App()
kelpie.sentry.install(app)
task = app.task(queue="sentry", max_attempts=1)
arrived = set()

@task
async def together(user: str) -> None:
    sentry_sdk.set_user({"id": user})
    arrived.add(user)
    while len(arrived) < 2:
        await asyncio.sleep(0.01)
    raise ValueError(user)

@app.task(queue="sentry", max_attempts=1, timeout=1)
async def hang() -> None:
    await asyncio.sleep(3600)

@task
def crash() -> None:
    os._exit(3)
"""


def test_in_a_worker(project: Path) -> None:
    (project / "watched.py").write_text(IN_A_WORKER)
    for jobs in "together.enqueue('a'); together.enqueue('b'); hang.enqueue()", "crash.enqueue()":
        python("-c", f"from watched import *; {jobs}")
        python("-m", "kelpie", "worker", "watched", "--burst")
    events = [json.loads(line) for line in (project / "events").read_text().splitlines()]
    errors = [(event, event["exception"]["values"][-1]) for event in events if "exception" in event]
    assert sorted((event["tags"]["kelpie.kind"], error["type"]) for event, error in errors) == [
        ("crash", "ChildProcessError"),
        ("hang", "TimedOut"),
        ("together", "ValueError"),
        ("together", "ValueError"),
    ]
    users = {event["user"]["id"]: error["value"] for event, error in errors if "user" in event}
    assert users == {"a": "a", "b": "b"}
