"""The leases of a worker, and the batches of its calls."""

import json
import marshal
from typing import Any

import pytest

from kelpie._transport import MAX_BODY, Answer, NodeFailure
from kelpie._worker.api import batches, parse_jobs
from kelpie._worker.ledger import Ledger, Room
from kelpie._worker.protocol import MAX_AHEAD, UNKNOWN_TIME, Marks, Notes, Reports

DONE = b'{"outcome":"completed"}'
STUCK_AFTER = 10


class Child:
    """Notes the messages of the ledger. It starts no job by itself."""

    pid = 1

    def __init__(self, ledger: Ledger, mean_time: float = UNKNOWN_TIME) -> None:
        self.messages: list[str] = []
        self.marks: Marks = [0.0] * (3 + MAX_AHEAD)
        self._cells: dict[str, int] = {}
        self._ledger, self._mean_time = ledger, mean_time
        ledger.add_child(self)
        self.tell()

    def send(self, verb: str, argument: Any = None) -> None:
        words = [verb]
        if verb == "run":
            for cell, _, job, failure in argument:
                name = failure[0] if failure else marshal.loads(job)["lease"]
                self._cells = {n: c for n, c in self._cells.items() if c != cell} | {name: cell}
                words.append(name)
        elif verb in ("stop", "interrupt"):
            cell = argument[0] if verb == "stop" else argument
            words += [name for name in self._cells if self._cells[name] == cell]
        if verb != "ping":
            self.messages.append(" ".join(words))

    def mark(self, **marks: float) -> None:
        for name, mark in marks.items():
            self.marks[self._cells[name]] = mark

    def tell(
        self, now: float = 0, reports: Reports | None = None, notes: Notes | None = None
    ) -> None:
        self._ledger.receive(self, (reports or {}, notes or [], [], self._mean_time), now)

    def tell_stack(self, name: str, stack: str) -> None:
        self.tell(notes=[("stack", (self._cells[name], stack))])

    def end(self, now: float = 0, **settlements: bytes | None) -> None:
        ended = [(self._cells[name], settlement) for name, settlement in settlements.items()]
        self._ledger.receive(self, ({}, [], ended, self._mean_time), now)


def jobs(*leases: str, **fields: Any) -> list[dict[str, Any]]:
    """The lease a2 is the second attempt of the job a."""
    usual = {"queue": "q", "kind": "k", "attempt": 1, "max_attempts": 3, "options": {}}
    usual["deadline"] = "2999-01-01T00:00:00Z"
    return [{"lease": name, "id": name[0], **usual, **fields} for name in leases]


def settlements(ledger: Ledger) -> dict[str, dict[str, str]]:
    ended = ledger.take_ended()
    ledger.forget(ended)
    return {lease.name: json.loads(lease.settlement or b"") for lease in ended}


def outcomes(ledger: Ledger) -> dict[str, str]:
    return {name: settlement["outcome"] for name, settlement in settlements(ledger).items()}


def outcomes_at(ledger: Ledger, now: float) -> dict[str, str]:
    ledger.check(now, STUCK_AFTER)
    return outcomes(ledger)


def answer(ledger: Ledger, now: float = 0, **statuses: str) -> None:
    ledger.renew([(one, statuses.get(one.name, "ok")) for one in ledger.alive()], now, now)


def free(ledger: Ledger) -> int:
    room = ledger.await_room()
    return room.free if room else 0


def test_each_child_gets_one_message_and_an_equal_share() -> None:
    ledger = Ledger(3, 2)
    first, second = Child(ledger), Child(ledger)
    ledger.add(jobs("a", "b", "c", "d"), 0)
    assert (first.messages, second.messages, free(ledger)) == (["run a c"], ["run b d"], 2)


def test_a_lease_lives_until_it_is_settled_but_frees_its_slot_before() -> None:
    ledger = Ledger(1, 1)
    child = Child(ledger)
    ledger.add(jobs("a", suspect=True), 0)
    child.end(a=DONE)
    assert (free(ledger), len(ledger.alive()), ledger.has_suspect()) == (1, 1, True)
    assert outcomes(ledger) == {"a": "completed"}
    assert (ledger.is_empty(), ledger.has_suspect()) == (True, False)


def test_a_stopped_handler_keeps_its_slot_and_a_lost_lease_is_not_settled() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    ledger.add(jobs("a", "b"), 0)
    for _ in range(2):
        answer(ledger, a="lost", b="cancelled")
    assert (child.messages, free(ledger)) == (["run a b", "stop a", "stop b"], 1)
    child.end(a=DONE, b=None)
    assert (outcomes(ledger), ledger.is_empty()) == ({"b": "released"}, True)


def test_only_the_newest_attempt_starts_after_the_old_one() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    for lease in "a1", "a2", "a3":
        ledger.add(jobs(lease), 0)
    assert child.messages == ["run a1", "stop a1"]
    child.end(a1=None)
    assert (child.messages[2:], outcomes(ledger)) == (["run a3"], {})


def test_a_new_attempt_is_snoozed_until_the_old_one_is_stuck() -> None:
    ledger = Ledger(3, 1)
    old = Child(ledger)
    ledger.add(jobs("a1"), 1)
    old.mark(a1=1)
    ledger.add(jobs("a2"), 2)
    assert (outcomes_at(ledger, 2.5), outcomes_at(ledger, 3)) == ({}, {"a2": "snoozed"})
    assert outcomes_at(ledger, 3 + STUCK_AFTER) == {}
    ledger.add(jobs("a3"), 3 + STUCK_AFTER)
    assert old.messages == ["run a1", "stop a1", "interrupt a1"]
    assert Child(ledger).messages == ["run a3"]


def test_an_ordered_job_never_starts_beside_a_handler_of_its_group() -> None:
    ledger = Ledger(3, 1)
    old = Child(ledger)
    ledger.add(jobs("a", group="g", order="skip-dead"), 1)
    old.mark(a=1)
    answer(ledger, 1, a="lost")
    ledger.check(2 + STUCK_AFTER, STUCK_AFTER)
    new = Child(ledger)
    ledger.add(jobs("b", group="g", order="skip-dead") + jobs("c", group="g"), 2 + STUCK_AFTER)
    assert new.messages == ["run c"]
    old.end(a=None)
    assert new.messages == ["run c", "run b"]


def test_a_stuck_child_drains_and_its_jobs_count_against_its_replacement() -> None:
    ledger = Ledger(3, 1)
    old = Child(ledger)
    ledger.add(jobs("a", "b"), 1)
    old.mark(a=1, b=1)
    answer(ledger, now=5, a="cancelled")
    assert (ledger.check(14, STUCK_AFTER), ledger.count_active_children()) == ([], 1)
    assert (ledger.check(16, STUCK_AFTER), ledger.count_active_children()) == ([], 0)
    Child(ledger)
    assert (free(ledger), ledger.check(18, STUCK_AFTER)) == (2, [])
    old.end(b=DONE)
    assert ledger.check(18, STUCK_AFTER) == [old]
    ledger.remove_child(old)
    assert (outcomes(ledger), free(ledger)) == ({"a": "released", "b": "completed"}, 3)


def test_a_blocked_child_loses_its_unstarted_jobs_and_gets_no_more() -> None:
    ledger = Ledger(3, 2)
    blocked = Child(ledger)
    ledger.add(jobs("a", "b", "c", max_attempts=1), 1)
    blocked.mark(a=-1, b=1)  # a has completed, but its outcome cannot leave
    assert outcomes_at(ledger, 1.5) == {"a": "completed"}
    assert outcomes_at(ledger, 2) == {"c": "released"}
    idle = Child(ledger)
    ledger.add(jobs("d", "e"), 2)
    assert (blocked.messages, idle.messages, free(ledger)) == (["run a b c"], ["run d e"], 1)
    blocked.end(a=DONE, b=DONE, c=b'{"outcome":"released"}')
    assert (outcomes(ledger), free(ledger)) == ({"b": "completed"}, 4)


@pytest.mark.parametrize(
    ("mean_time", "max_jobs", "room"),
    [(0.021, None, (2, 0)), (0.004, None, (2, 10)), (1e-5, None, (2, 98)), (1e-5, 5, (2, 3))],
)
def test_a_worker_asks_ahead_for_20_ms_of_work(
    mean_time: float, max_jobs: int | None, room: tuple[int, int]
) -> None:
    ledger = Ledger(2, 1, max_jobs)
    Child(ledger, mean_time)
    assert (ledger.await_room(ahead=True), ledger.await_room()) == (room, Room(2, 0))


@pytest.mark.parametrize(
    ("poll_time", "mean_time", "ahead"),
    [(0.001, 0.05, 0), (0.008, 0.009, 7), (0.008, 0.05, 1), (0.5, 0.009, 11), (0.5, 0.08, 0)],
)
def test_slow_polls_let_a_worker_ask_further_ahead(
    poll_time: float, mean_time: float, ahead: int
) -> None:
    ledger = Ledger(2, 1)
    Child(ledger, mean_time)
    for _ in range(100):
        ledger.reach.note_poll(poll_time)
    assert ledger.await_room(ahead=True) == Room(2, ahead)


def test_a_job_ahead_waits_in_its_child_for_100_ms() -> None:
    ledger = Ledger(1, 1)
    child = Child(ledger)
    ledger.add(jobs("a", "b"), 1, free=1)
    child.mark(a=1)
    assert (child.messages, outcomes_at(ledger, 1.09)) == (["run a b"], {})
    assert outcomes_at(ledger, 1.12) == {"b": "released"}


def test_the_time_begins_with_the_handler_and_the_hook_hears_of_its_end_once() -> None:
    ledger = Ledger(1, 1)
    ledger.has_error_hooks = True
    child = Child(ledger)
    ledger.add(jobs("a", options={"timeout": "2000ms"}), 1)
    child.mark(a=1.5)
    assert (outcomes_at(ledger, 3.4), child.messages) == ({}, ["run a"])
    assert (outcomes_at(ledger, 3.6), child.messages) == ({}, ["run a", "stop a"])
    child.tell_stack("a", "the place")
    ledger.check(4, STUCK_AFTER)
    error = settlements(ledger)["a"]["error"]
    assert (error.startswith("TimedOut: "), error.endswith("the place")) == (True, True)
    child.end(4, a=None)
    child.end(4, TimedOut=DONE)
    assert child.messages[2:] == ["run TimedOut"]
    assert (outcomes(ledger), ledger.is_empty()) == ({}, True)


def test_a_crash_counts_only_for_the_jobs_that_were_running() -> None:
    ledger = Ledger(3, 1)
    ledger.has_error_hooks = True
    child = Child(ledger)
    ledger.add(jobs("a", "b", "c"), 1)
    child.mark(a=-1, b=1)
    ledger.remove_child(child, crash="signal 9")
    assert settlements(ledger) == {
        "a": {"outcome": "completed"},
        "b": {"outcome": "crashed", "error": "its process ended with signal 9"},
        "c": {"outcome": "released"},
    }
    assert Child(ledger).messages == ["run ChildProcessError"]


def test_a_drain_releases_all_but_a_started_job_that_may_run_only_once() -> None:
    ledger = Ledger(2, 1)
    child = Child(ledger)
    ledger.add(jobs("a") + jobs("b", "c", max_attempts=1), 0)
    ledger.drain()
    ledger.add(jobs("d", max_attempts=1), 0)
    assert (outcomes(ledger), free(ledger)) == ({"c": "released", "d": "released"}, 0)
    ledger.stop_renewed_before(1, "the worker stops", 1)
    child.end(a=None, b=None)
    settled = settlements(ledger)
    assert settled["a"] == {"outcome": "released", "interrupted": True}
    assert settled["b"]["outcome"] == "failed"


def test_reports_outlast_a_failed_heartbeat() -> None:
    ledger = Ledger(1, 1)
    child = Child(ledger)
    ledger.add(jobs("a"), 0)
    (lease,) = ledger.alive()
    child.tell(reports={"a": ({"percent": 1}, ["old"] * 20)})
    failed = ledger.heartbeat_of(lease)
    child.tell(reports={"a": (None, ["new"])})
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


def test_an_idle_child_that_does_not_answer_is_replaced() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    ledger.add(jobs("a"), 0)
    assert outcomes_at(ledger, 1) == {"a": "released"}
    assert ledger.check(1 + STUCK_AFTER, STUCK_AFTER) == []
    assert ledger.check(2 + STUCK_AFTER, STUCK_AFTER) == [child]


def test_a_time_out_says_if_its_stacks_may_be_those_of_other_jobs() -> None:
    ledger = Ledger(3, 1)
    child = Child(ledger)
    ledger.add(jobs("a", "b", options={"timeout": "1000ms"}), 0)
    child.mark(a=0.1, b=0.1)
    ledger.check(2, STUCK_AFTER)
    child.tell_stack("a", "its own")
    ledger.remove_child(child, stacks="of all")
    errors = {name: settlement["error"] for name, settlement in settlements(ledger).items()}
    assert ["other jobs" in errors[name] for name in "ab"] == [False, True]
