"""A child that keeps failing: the rule in simulated time, and a worker against a node."""

import contextlib
import heapq
import marshal
import math
import random
import re
import uuid
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from programs import PATIENCE, worker

import kelpie
from kelpie._worker import failing
from kelpie._worker.ledger import Ledger
from kelpie._worker.protocol import MAX_AHEAD, UNKNOWN_TIME, Marks

DONE, FAILED = b'{"outcome":"completed"}', b'{"outcome":"failed","error":"no"}'
TICK = 0.01  # of the simulation; a failure takes so long
REST = 3.1  # the longest, with a few ticks; a child and its replacement have one each


@dataclass
class Work:
    """A job. `breaks` has the attempts that break their child."""

    seconds: float = 0.2
    is_bad: bool = False
    breaks: tuple[int, ...] = ()
    attempts: int = 3
    failed_in: list[int] = field(default_factory=list)


class Child:
    def __init__(self, pid: int, ready_at: float) -> None:
        self.pid, self.ready_at = pid, ready_at
        self.marks: Marks = [0.0] * (8 + MAX_AHEAD)
        self.orders: list[Any] = []
        self.ends: list[tuple[float, int, bytes]] = []
        self.is_broken = False

    def send(self, verb: str, argument: Any = None) -> None:
        if verb == "run":
            self.orders += argument


class Simulation:
    """A real ledger between a simulated queue and simulated children."""

    def __init__(
        self,
        jobs: list[Work],
        processes: int = 4,
        concurrency: int = 1,
        start_time: float = 1,
        is_outage: Callable[[float], bool] = lambda _: False,
    ) -> None:
        self.jobs, self.now, self.dead = jobs, 0.0, 0
        self._processes, self._start_time, self._is_outage = processes, start_time, is_outage
        self._ledger = Ledger(concurrency, processes)
        self._children: list[Child] = []
        self._queue = deque(range(len(jobs)))
        self._delayed: list[tuple[float, int]] = []
        self._ran_in: dict[int, int] = {}
        self.replaced = -processes
        self.last_death = 0.0
        while self._queue or self._delayed or not self._ledger.is_empty():
            self.now += TICK
            self._supervise()
            self._poll()
            for child in self._children:
                self._run(child)
            self._settle()

    @property
    def failures(self) -> int:
        return sum(len(job.failed_in) for job in self.jobs)

    def _supervise(self) -> None:
        for ended in self._ledger.check(self.now, 10):
            assert isinstance(ended, Child)
            assert not ended.ends, "its jobs must finish first"
            self._children.remove(ended)
            self._ledger.remove_child(ended)
        for _ in range(self._processes - self._ledger.count_active_children()):
            ready_at = self.now + self._start_time if self.replaced >= 0 else 0
            self.replaced += 1
            self._children.append(Child(self.replaced, ready_at))
            self._ledger.add_child(self._children[-1])

    def _poll(self) -> None:
        while self._delayed and self._delayed[0][0] <= self.now:
            self._queue.append(heapq.heappop(self._delayed)[1])
        free = self._ledger._free(self._ledger._usable())
        usual = {"queue": "q", "kind": "k", "max_attempts": 3, "options": {}}
        taken = [str(self._queue.popleft()) for _ in range(min(free, len(self._queue)))]
        self._ledger.add([{"lease": name, "id": name, **usual} for name in taken], self.now)

    def _run(self, child: Child) -> None:
        if self.now < child.ready_at:
            return
        while child.orders:
            cell, _, text, _ = child.orders.pop(0)
            number = int(marshal.loads(text)["id"])
            job = self.jobs[number]
            self._ran_in[number] = child.pid
            child.marks[cell] = self.now
            child.is_broken |= len(job.failed_in) + 1 in job.breaks
            if child.is_broken or job.is_bad or self._is_outage(self.now):
                child.ends.append((self.now, cell, FAILED))
            else:
                child.ends.append((self.now + job.seconds, cell, DONE))
        outcomes: Any = [(cell, outcome) for at, cell, outcome in child.ends if at < self.now]
        child.ends = [end for end in child.ends if end[0] >= self.now]
        self._ledger.receive(child, ({}, [], outcomes, UNKNOWN_TIME), self.now)

    def _settle(self) -> None:
        ended = self._ledger.take_ended()
        self._ledger.forget(ended)
        for lease in ended:
            assert lease.settlement in (DONE, FAILED)
            number = int(lease.id)
            job = self.jobs[number]
            if lease.settlement == FAILED:
                job.failed_in.append(self._ran_in[number])
                if len(job.failed_in) == job.attempts:
                    self.dead += 1
                    self.last_death = self.now
                else:
                    heapq.heappush(self._delayed, (self.now + len(job.failed_in), number))


def many(count: int, **fields: Any) -> list[Work]:
    return [Work(**fields) for _ in range(count)]


def without_rule(jobs: list[Work], **options: Any) -> Simulation:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(failing, "_LEAST_ROW", math.inf)
        return Simulation([replace(job, failed_in=[]) for job in jobs], **options)


@pytest.mark.parametrize(("processes", "concurrency"), [(4, 1), (2, 1), (2, 8)])
@pytest.mark.parametrize("seconds", [0.2, 20])
def test_a_broken_child_is_replaced_before_a_job_is_dead(
    processes: int, concurrency: int, seconds: float
) -> None:
    jobs = [*many(5, seconds=seconds), Work(breaks=(1,)), *many(40, seconds=seconds)]
    run = Simulation(jobs, processes, concurrency)
    assert (run.replaced, run.dead) == (1, 0)
    assert run.failures <= 2 + 2 * concurrency
    assert without_rule(jobs, processes=processes, concurrency=concurrency).failures > 30


def test_few_jobs_with_one_attempt_die() -> None:
    run = Simulation([Work(breaks=(1,), attempts=1), *many(300, attempts=1)])
    assert (run.replaced, run.dead) == (1, 4)


def test_two_broken_children_are_both_replaced() -> None:
    run = Simulation([*many(2, breaks=(1,)), *many(300)])
    assert (run.replaced, run.dead) == (2, 0)


def test_replacements_have_a_rate() -> None:
    jobs = [job for _ in range(30) for job in (Work(breaks=(1,)), *many(20))]
    run = Simulation(jobs)
    assert 4 <= run.replaced <= 4 * (run.now // 60 + 1)


def test_a_retry_prefers_another_child() -> None:
    job = Work(is_bad=True)
    run = Simulation([job])
    assert (len(set(job.failed_in)), run.replaced) == (3, 0)


def test_a_burst_of_bad_jobs_replaces_nothing() -> None:
    run = Simulation([*many(22), *many(300, is_bad=True), *many(100)])
    assert (run.replaced, run.dead) == (0, 300)
    assert run.now < without_rule(run.jobs).now + 1


def test_an_outage_replaces_nothing() -> None:
    run = Simulation(many(2000), concurrency=2, is_outage=lambda now: 5 < now % 10 < 6)
    assert run.replaced == 0


@pytest.mark.parametrize("concurrency", [1, 8])
@pytest.mark.parametrize("share", [0.1, 0.5, 0.9])
def test_bad_jobs_among_good_ones_cost_little(share: float, concurrency: int) -> None:
    draw = random.Random(1)
    jobs = [Work(draw.uniform(0.1, 0.3), draw.random() < share) for _ in range(3000)]
    run = Simulation(jobs, concurrency=concurrency)
    assert run.replaced <= 1
    assert run.now < without_rule(jobs, concurrency=concurrency).now + 1


@pytest.mark.parametrize("start_time", [1, 30])
def test_bad_jobs_beside_busy_siblings_cost_one_replacement(start_time: float) -> None:
    jobs = [*many(3, seconds=100), *many(500, is_bad=True)]
    run = Simulation(jobs, start_time=start_time)
    assert run.replaced == 1
    assert run.last_death < without_rule(jobs).last_death + 2 * REST + start_time


def test_a_single_child_neither_rests_nor_is_replaced() -> None:
    run = Simulation([*many(2), *many(50, is_bad=True, attempts=1)], processes=1)
    assert run.replaced == 0
    assert run.now < 2


JOBS = """
import asyncio, logging, os, time
import kelpie

logging.basicConfig(filename="log")
app = kelpie.App()
task = app.task(queue=os.environ["QUEUE"], keep_result=True)
broken = False

def check(bad):
    global broken
    broken = broken or bad and kelpie.current_job().attempt == 1
    if broken:
        raise RuntimeError("the device of this process has failed")

@task
def infer(bad: bool = False):
    check(bad)
    time.sleep(0.1)

@task
async def ainfer(bad: bool = False):
    check(bad)
    await asyncio.sleep(0.1)

@app.lifespan
def start_together():
    open(f"{os.getpid()}.ready", "w").close()
    while sum(name.endswith(".ready") for name in os.listdir()) < 2:
        time.sleep(0.01)
    yield
"""


@pytest.mark.parametrize(("kind", "concurrency"), [("infer", 1), ("ainfer", 4)])
def test_a_worker_replaces_its_broken_child(
    node: str, project: Path, monkeypatch: pytest.MonkeyPatch, kind: str, concurrency: int
) -> None:
    queue = uuid.uuid4().hex
    monkeypatch.setenv("QUEUE", queue)
    (project / "jobs.py").write_text(JOBS)
    with contextlib.closing(kelpie.App(node, request_timeout=PATIENCE)) as app:
        options: Any = {"queue": queue, "keep_result": True}
        bad = [number == 5 * concurrency for number in range(20 * concurrency)]
        handles = [app.enqueue(kind, {"bad": one}, **options) for one in bad]
        with worker("jobs", "--processes=2", f"--concurrency={concurrency}"):
            for handle in handles:
                handle.result(PATIENCE)
    log = (project / "log").read_text()
    assert len(re.findall(rf"replacing process \d+: .* jobs of kind {kind} in a row", log)) == 1
