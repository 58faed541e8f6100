"""The leases of a worker, and the batches of its calls."""

import json
import marshal
from typing import Any

import pytest

from kelpie._transport import MAX_BODY, Answer, NodeFailure
from kelpie._worker.api import batches, parse_jobs
from kelpie._worker.ledger import Ledger

DONE = b'{"outcome":"completed"}'


class Child:
    """Notes the messages of the ledger."""

    def __init__(self, ledger: Ledger) -> None:
        self.messages: list[str] = []
        ledger.add_child(self)
        ledger.receive(self, {}, [])

    def send(self, verb: str, argument: Any = None) -> None:
        if verb == "run":
            argument = [" ".join(marshal.loads(job)["lease"] for job in argument)]
        self.messages.append(f"{verb} {argument[0]}" if argument else verb)


def jobs(*leases: str, **fields: Any) -> list[dict[str, Any]]:
    """The lease a2 is the second attempt of the job a."""
    return [{"lease": n, "id": n[0], "queue": "q", "max_attempts": 3, **fields} for n in leases]


def outcomes(ledger: Ledger) -> dict[str, str]:
    ended = ledger.take_ended()
    ledger.forget(ended)
    return {lease.name: json.loads(lease.settlement or b"")["outcome"] for lease in ended}


def answer(ledger: Ledger, now: float = 0, **statuses: str) -> None:
    ledger.renew([(one, statuses.get(one.name, "ok")) for one in ledger.alive()], now, now)


def test_each_child_gets_one_message_and_an_equal_share() -> None:
    ledger = Ledger(3, 2)
    first, second = Child(ledger), Child(ledger)
    ledger.add(jobs("a", "b", "c", "d"), 0)
    assert (first.messages, second.messages, ledger.await_room()) == (["run a c"], ["run b d"], 2)


def test_a_lease_lives_until_it_is_settled_but_frees_its_slot_before() -> None:
    ledger = Ledger(1, 1)
    child = Child(ledger)
    ledger.add(jobs("a", suspect=True), 0)
    ledger.receive(child, {}, [("a", DONE)])
    assert (ledger.await_room(), len(ledger.alive()), ledger.has_suspect()) == (1, 1, True)
    assert outcomes(ledger) == {"a": "completed"}
    assert (ledger.is_empty(), ledger.has_suspect()) == (True, False)


def test_a_stopped_handler_keeps_its_slot_and_a_lost_lease_is_not_settled() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    ledger.add(jobs("a", "b"), 0)
    for _ in range(2):
        answer(ledger, a="lost", b="cancelled")
    assert (child.messages, ledger.await_room()) == (["run a b", "stop a", "stop b"], 1)
    ledger.receive(child, {}, [("a", DONE), ("b", None)])
    assert (outcomes(ledger), ledger.is_empty()) == ({"b": "released"}, True)


def test_only_the_newest_attempt_starts_after_the_old_one() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    for lease in "a1", "a2", "a3":
        ledger.add(jobs(lease), 0)
    assert child.messages == ["run a1", "stop a1"]
    ledger.receive(child, {}, [("a1", None)])
    assert (child.messages[2:], outcomes(ledger)) == (["run a3"], {})


def test_a_stuck_child_drains_and_its_jobs_count_against_its_replacement() -> None:
    ledger = Ledger(3, 1)
    old = Child(ledger)
    ledger.add(jobs("a", "b"), 0)
    answer(ledger, now=5, a="cancelled")
    assert (ledger.retire_stuck(4), ledger.count_active_children()) == ([], 1)
    assert (ledger.retire_stuck(6), ledger.count_active_children()) == ([], 0)
    Child(ledger)
    assert ledger.await_room() == 1
    ledger.receive(old, {}, [("b", DONE)])
    assert ledger.retire_stuck(6) == [old]
    ledger.remove_child(old, crashed=False)
    assert (outcomes(ledger), ledger.await_room()) == ({"a": "released", "b": "completed"}, 3)


def test_the_leases_of_a_crashed_child_expire() -> None:
    ledger = Ledger(2, 1)
    child = Child(ledger)
    ledger.add(jobs("a"), 0)
    ledger.remove_child(child, crashed=True)
    ledger.add(jobs("b"), 0)  # the answer of a poll that was open
    assert (outcomes(ledger), [lease.name for lease in ledger.alive()]) == ({}, ["b"])
    assert Child(ledger).messages == ["run b"]


def test_a_drain_releases_all_but_a_started_job_that_may_run_only_once() -> None:
    ledger = Ledger(2, 1)
    child = Child(ledger)
    ledger.add(jobs("a") + jobs("b", "c", max_attempts=1), 0)
    ledger.drain()
    ledger.add(jobs("d", max_attempts=1), 0)
    assert (outcomes(ledger), ledger.await_room()) == ({"c": "released", "d": "released"}, 0)
    ledger.stop_renewed_before(1, "the worker stops", 1)
    ledger.receive(child, {}, [("a", None), ("b", None)])
    assert outcomes(ledger) == {"a": "released", "b": "failed"}


def test_reports_outlast_a_failed_heartbeat() -> None:
    ledger = Ledger(1, 1)
    child = Child(ledger)
    ledger.add(jobs("a"), 0)
    (lease,) = ledger.alive()
    ledger.receive(child, {"a": ({"percent": 1}, ["old"] * 20)}, [])
    failed = ledger.heartbeat_of(lease)
    ledger.receive(child, {"a": (None, ["new"])}, [])
    ledger.put_back(lease, failed)
    assert ledger.heartbeat_of(lease) == failed | {"log": ["old"] * 19 + ["new"]}
    assert ledger.heartbeat_of(lease) == {"lease": "a"}


@pytest.mark.parametrize(
    ("sizes", "lengths"),
    [
        ([1] * 201, [100, 100, 1]),
        ([MAX_BODY - len("[,]") - 1, 1], [2]),
        ([MAX_BODY - len("[,]"), 1], [1, 1]),
    ],
)
def test_batches_keep_the_limits(sizes: list[int], lengths: list[int]) -> None:
    assert [len(batch) for batch in batches((None, b"x" * n) for n in sizes)] == lengths


def test_an_unreadable_payload_spoils_only_its_job() -> None:
    deep = b"[" * 100_000 + b"]" * 100_000
    body = b'[{"id":"payload","payload":%b},{"id":"b","payload":{"payload":"]\\"}"}}]\n' % deep
    assert parse_jobs(Answer("", 200, "application/json", body)) == [
        {"id": "payload", "payload_base64": "unreadable"},
        {"id": "b", "payload": {"payload": ']"}'}},
    ]
    with pytest.raises(NodeFailure):
        parse_jobs(Answer("", 200, "application/json", b'[{"id":"a"},{"payload":[{}]'))
