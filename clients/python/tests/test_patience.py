"""How long a `once` waits for the started ones, and when it asks for extra time."""

import asyncio
import contextvars
import uuid
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from attempts import GRACE, TIMEOUT, Attempt, Attempts

import kelpie


@pytest.fixture
def attempts(node: str) -> Attempts:
    return Attempts(kelpie.App(node, token=""), uuid.uuid4().hex)


class Payment:
    """The function of the `once` pay waits for a `once` that has lost its context."""

    def __init__(self, job: Attempt) -> None:
        self.receipt_at: float | None = None
        self.has_charged = asyncio.Event()
        self._job = job
        self._context = contextvars.copy_context()
        job.skips_waits = True

    async def run(self, until: float, before: Callable[[], Awaitable[Any]] | None = None) -> None:
        async def pay() -> None:
            self.has_charged.set()
            if before:
                await before()
            self._job.now = until
            await self._context.run(asyncio.create_task, self._job.aonce("receipt", self._send))

        await self._job.aonce("pay", pay)

    async def _send(self) -> None:
        self.receipt_at = self._job.now


@pytest.mark.parametrize(
    ("start", "has_old_node", "asked_at"), [(20, False, 70), (45, False, 90), (20, True, 70)]
)
def test_a_once_starts_when_its_parent_is_overdue(
    attempts: Attempts, start: int, has_old_node: bool, asked_at: int
) -> None:
    saves: list[tuple[str, float]] = []

    async def handler(job: Attempt) -> None:
        await job.asave("page", 1)
        job.now, job.has_old_node = start, has_old_node
        job.before_save = lambda name: saves.append((name, job.now))
        await Payment(job).run(until=60)

    assert attempts.run(handler) == {"outcome": "completed"}
    assert [name for name, _ in saves] == ["kelpie.waited", "receipt", "pay"]
    assert [at for _, at in saves[:2]] == [asked_at, start + TIMEOUT / 2]
    (warning,) = attempts.lines
    assert "once receipt has waited in vain for once pay" in warning


def test_at_a_stop_a_step_has_half_of_the_grace(attempts: Attempts) -> None:
    async def handler(job: Attempt) -> None:
        await job.asave("page", 1)
        job.now, job.stops_at = 25, 26
        payment = Payment(job)
        await payment.run(until=35)
        assert payment.receipt_at == 25 + GRACE / 2
        raise kelpie.Snooze(60)

    assert attempts.run(handler)["outcome"] == "snoozed"
    assert sorted(attempts.saved()) == ["page", "pay", "receipt"]


def test_a_handler_that_fails_lets_such_a_once_finish(attempts: Attempts) -> None:
    tasks = []

    async def handler(job: Attempt) -> None:
        async def until_the_end() -> None:
            while not job._values()._has_handler_ended:
                await asyncio.sleep(0.001)

        payment = Payment(job)
        tasks.append(asyncio.create_task(payment.run(1, until_the_end)))
        await payment.has_charged.wait()
        raise OSError

    assert attempts.run(handler)["outcome"] == "failed"
    assert attempts.saved().keys() >= {"pay", "receipt"}


def test_without_room_such_a_once_makes_the_job_dead(attempts: Attempts) -> None:
    async def handler(job: Attempt) -> None:
        await job.asave("text", "x" * (65536 - 2 - 4))
        await Payment(job).run(until=1)

    assert "keep a cursor with save" in attempts.run(handler)["error"]


def test_a_run_that_gets_no_further_gets_no_extra_time(attempts: Attempts) -> None:
    def handler(job: Attempt) -> None:
        job.load("page")
        job.save("page", job.fence)
        job.now = TIMEOUT / 2
        job._values().saved.ask_for_time()
        assert not job._values().saved.may_ask_for_time
        raise kelpie.Snooze(0)

    for renewed_at in TIMEOUT / 2, 0:
        assert attempts.run(handler)["outcome"] == "snoozed"
        assert attempts.last.renewed_at == renewed_at
