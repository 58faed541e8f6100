"""When a job moves: the shared cases, and random handlers."""

import asyncio
import contextvars
import itertools
import json
import math
import os
import random
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from attempts import GRACE, TIMEOUT, Attempt, Attempts, decided_at

import kelpie
from kelpie._moves import Timing, move_of

TABLE = json.loads((Path(__file__).parents[2] / "conformance/moves.json").read_text())
SEED = int(os.environ.get("KELPIE_TEST_SEED") or 1) * 100
SPEED = 5000  # functions also take a little real time, so that they overlap


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_the_shared_cases(case: dict[str, Any]) -> None:
    facts = TABLE["defaults"] | case
    del facts["name"], facts["want"]
    timing = Timing(**{name: facts.pop(name) for name in Timing._fields if name in facts})
    assert move_of(timing=timing, **facts) == case["want"]


class Step(NamedTuple):
    kind: str
    name: str
    parts: list["Step"]


class RandomHandler:
    """A careless one loses the context of nested calls, and ends with a plain step.

    It meets no stop, since that gives no extra time.
    """

    def __init__(self, seed: int, is_careless: bool = False) -> None:
        self.random = random.Random(seed)
        self.is_careless = is_careless
        self.event = self.random.choice(["stop", "drain", "none"][is_careless:])
        self.calls: Counter[str] = Counter()
        self.durations: dict[str, float] = {}  # of each once
        self.ends: dict[str, float] = {}
        self._numbers = itertools.count()
        self.root = Step("sequence", "", [self._step(3, False) for _ in range(4)])

    def _step(self, depth: int, is_nested: bool) -> Step:
        kinds = ["once"] * 5 + ["save"] + ([] if is_nested else ["wait"])
        kind = self.random.choice(kinds + ["sequence", "parallel", "parallel"] * depth)
        name, count = f"{kind}{next(self._numbers)}", 0
        if kind == "once":
            longest = GRACE / 2 if self.event == "stop" else TIMEOUT / 2
            self.durations[name] = 0 if is_nested else self.random.uniform(0, longest)
            count, is_nested = self.random.randint(0, min(depth, 1)), True
        elif kind in ("sequence", "parallel"):
            count = self.random.randint(2, 3)
        return Step(kind, name, [self._step(depth - 1, is_nested) for _ in range(count)])

    def _begin(self, job: Attempt) -> None:
        def pass_time(name: str) -> None:
            # No function lasts longer than its duration, also if its thread is slow.
            started = job._values()._started.copy().items()
            ends = [call.started_at + self.durations[n] for n, call in started if self.durations[n]]
            job.now = max(job.now, min([self.ends.get(name, 0), *ends]))

        job.before_save = pass_time
        job.skips_waits = self.is_careless
        at = self.random.choice([math.inf, self.random.uniform(0, TIMEOUT / 2)])
        job.stops_at = at if self.event == "stop" else math.inf
        job.drains_at = at if self.event == "drain" else math.inf

    def _note_call(self, name: str) -> None:
        self.calls[name] += 1
        self.ends[name] = decided_at.get() + self.durations[name]

    def in_threads(self, job: Attempt) -> None:
        self._begin(job)
        if not self.is_careless:
            self._run(job, self.root, "pool")
            return
        self._run_elsewhere(job, self.root, "pool")
        self._last_step(job)

    def _last_step(self, job: Attempt) -> None:
        job.now += TIMEOUT * 0.49

    def _run_elsewhere(self, job: Attempt, step: Step, pool: str) -> None:
        with ThreadPoolExecutor(1, pool) as thread:
            thread.submit(self._run, job, step, pool).result()

    def _run(self, job: Attempt, step: Step, pool: str) -> None:
        def function() -> None:
            self._note_call(step.name)
            for part in step.parts:
                if self.is_careless:
                    job.now = max(job.now, self.ends[step.name])
                    self._run_elsewhere(job, part, pool)
                else:
                    self._run(job, part, f"inner-{pool}")
            job.sleep(self.durations[step.name] / SPEED)

        if step.kind == "once":
            job.once(step.name, function)
        elif step.kind == "save":
            job.save(step.name, 1)
        elif step.kind == "wait":
            job.wait_for(step.name, 600)
        elif step.kind == "parallel":
            with ThreadPoolExecutor(2, pool) as threads:
                list(threads.map(lambda part: self._run(job, part, pool), step.parts))
        else:
            for part in step.parts:
                self._run(job, part, pool)

    async def on_loop(self, job: Attempt) -> None:
        self._begin(job)
        self._context = contextvars.copy_context()
        await self._arun(job, self.root)
        if self.is_careless:
            self._last_step(job)

    async def _arun(self, job: Attempt, step: Step) -> None:
        async def function() -> None:
            self._note_call(step.name)
            for part in step.parts:
                if self.is_careless:
                    job.now = max(job.now, self.ends[step.name])
                    await self._context.run(asyncio.create_task, self._arun(job, part))
                else:
                    await self._arun(job, part)
            await asyncio.sleep(self.durations[step.name] / SPEED)

        if step.kind == "once":
            await job.aonce(step.name, function)
        elif step.kind == "save":
            await job.asave(step.name, 1)
        elif step.kind == "wait":
            await job.async_wait_for(step.name, 600)
        elif step.kind == "parallel":
            tasks = [asyncio.create_task(self._arun(job, part)) for part in step.parts]
            try:
                await asyncio.gather(*tasks)
            finally:  # like a TaskGroup
                for task in tasks:
                    task.cancel()
        else:
            for part in step.parts:
                await self._arun(job, part)


def run_to_the_end(attempts: Attempts, handler: RandomHandler, way: str) -> None:
    for _ in range(200):
        settlement, job = attempts.run(getattr(handler, way)), attempts.last
        assert job.now <= min(job.renewed_at + TIMEOUT, job.stops_at + GRACE)
        if settlement["outcome"] == "snoozed":
            attempts.handle.signal(settlement["signal"])
        elif settlement["outcome"] != "released":
            break
    assert settlement == {"outcome": "completed"}
    assert handler.calls == dict.fromkeys(handler.durations, 1)
    lines = [line for line in attempts.lines if "one name at a time" not in line]
    assert [line for line in lines if not (handler.is_careless and "in vain" in line)] == []


@pytest.mark.parametrize("way", ["in_threads", "on_loop"])
@pytest.mark.parametrize("seed", range(SEED, SEED + 15))
@pytest.mark.parametrize("is_careless", [False, True])
def test_a_random_handler_calls_each_function_once(
    node: str, seed: int, way: str, is_careless: bool
) -> None:
    attempts = Attempts(kelpie.App(node, token=""), uuid.uuid4().hex)
    run_to_the_end(attempts, RandomHandler(seed, is_careless), way)


def test_a_random_handler_that_has_moved_does_not_expire(node: str) -> None:
    def move(job: Attempt) -> None:
        job.now = TIMEOUT / 2
        job.save("page", 1)

    moved, expires = [], 2
    for _ in range(4):
        moved.append(Attempts(kelpie.App(node, token=""), uuid.uuid4().hex, expires=expires))
        assert moved[-1].run(move) == {"outcome": "released"}
    time.sleep(expires)  # on the clock of Redis
    for seed, attempts in enumerate(moved, SEED + 50):
        run_to_the_end(attempts, RandomHandler(seed), "on_loop" if seed % 2 else "in_threads")
