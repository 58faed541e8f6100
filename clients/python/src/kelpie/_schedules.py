"""Collects the schedules that an App declares in its code, and syncs them to Kelpie.

A schedule starts a job at fixed times, as cron does. Declaring one only checks it and stores it in
memory. It takes effect when a deploy calls `App.sync_schedules`, which sends all schedules of the
app in one request. The node then also removes the app's schedules that the code does not declare.
Each sync carries a revision, so that an older deploy cannot undo a newer one.
"""

from __future__ import annotations

import inspect
import json
import logging
from collections.abc import Mapping
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any, Literal, TypeAlias, TypedDict

from ._client import Backend
from ._request import Duration, Request, check_name, duration_text, tagged, text_of
from ._task import Enqueuer

log = logging.getLogger("kelpie")

Missed: TypeAlias = Literal["once", "skip", "all"]
Overlap: TypeAlias = Literal["allow", "skip", "replace"]
Expect: TypeAlias = Duration | Literal["auto", "off"]


class ScheduleOptions(TypedDict, total=False):
    """When a schedule starts its job. It needs either `cron` or `every`."""

    cron: str | None
    """A cron expression, such as "30 2 * * *" or "@daily"."""
    every: float | timedelta | None
    """An interval of whole seconds."""
    zone: str | None
    """The time zone, such as "Europe/Berlin". The default is UTC, or Django's TIME_ZONE."""
    missed: Missed | None
    """Which runs to make up for if they are over 10 s late. The default is only the latest."""
    overlap: Overlap | None
    """What to do if the previous job has not ended. The default allows a second job."""
    expect: Expect | None
    """Report the schedule as late if no run has succeeded this long after a run was due."""


@dataclass(frozen=True, slots=True)
class ScheduleSync:
    """What `App.sync_schedules` has changed, or would change in a dry run.

    All lists but `warnings` contain names of schedules.
    """

    app: str
    """The name of the App."""
    revision: str
    """The revision that applies after the sync."""
    outdated: bool
    """True if nothing was changed, because a higher revision was synced before."""
    added: list[str]
    changed: list[str]
    removed: list[str]
    unchanged: list[str]
    paused: list[str]
    """The declared schedules that an operator has paused."""
    warnings: list[str]
    """Kelpie's warnings about the sync. They are also logged."""


def _timing_fields(name: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Check the options of a schedule, and return them as the API takes them."""
    if unknown := sorted(options.keys() - ScheduleOptions.__annotations__.keys()):
        hint = "the options of its job belong in task.options(...)"
        raise TypeError(f"schedule {name}: unknown option {unknown[0]!r}: {hint}")
    timing = {key: value for key, value in options.items() if value is not None}
    if ("cron" in timing) == ("every" in timing):
        raise ValueError(f"schedule {name}: needs either cron or every")
    if (every := timing.pop("every", None)) is not None:
        seconds = every.total_seconds() if isinstance(every, timedelta) else every
        if type(seconds) not in (int, float) or not seconds > 0 or seconds % 1:
            rule = "must be whole seconds above 0, as a number or a timedelta"
            raise ValueError(f"schedule {name}: every={every!r}: {rule}")
        timing["cron"] = f"@every {int(seconds)}s"
    if not isinstance(timing["cron"], str):
        raise TypeError(f"schedule {name}: cron must be a string; for an interval use every")
    return {"name": name, **with_expect_text(timing)}


def with_expect_text(timing: dict[str, Any]) -> dict[str, Any]:
    if isinstance(timing.get("expect", ""), str):
        return timing
    return timing | {"expect": duration_text(timing["expect"])}


def _job_fields(job: Enqueuer[..., Any] | Request[Any]) -> dict[str, Any]:
    request = job if isinstance(job, Request) else job.request()
    return dict(json.loads(text_of(tagged(request, ()))))


class Schedules:
    """The declared schedules of an App."""

    def __init__(self) -> None:
        self.zone: str | None = None  # the time zone of schedules that name none
        # The timing and the job of each schedule, by name. A task's job is encoded only for a sync,
        # because its annotations may name classes that are defined later.
        self._all: dict[str, tuple[dict[str, Any], Enqueuer[..., Any] | Request[Any]]] = {}

    def __len__(self) -> int:
        return len(self._all)

    def with_zone(self, timing: dict[str, Any]) -> dict[str, Any]:
        """Add the default time zone to a cron expression. An interval needs no zone."""
        if not self.zone or str(timing["cron"]).startswith("@every"):
            return timing
        return {"zone": self.zone} | timing

    def add(self, name: str, job: object, options: Mapping[str, Any]) -> None:
        timing = _timing_fields(check_name("schedule", name), options)
        if isinstance(job, Enqueuer):
            try:
                inspect.signature(job._handler.fn).bind()
            except TypeError as error:
                hint = "pass task.request(...) to app.schedule"
                raise TypeError(f"schedule {name}: task {job.kind}: {error}: {hint}") from None
        elif not isinstance(job, Request):
            got = type(job).__name__
            raise TypeError(f"schedule {name}: expected a task or task.request(...), got {got}")
        known = self._all.get(name)  # a module that is loaded twice declares the same again
        if known and (known[0], _job_fields(known[1])) != (timing, _job_fields(job)):
            raise ValueError(f"schedule {name}: another schedule has this name")
        self._all[name] = timing, job

    def sync(
        self, backend: Backend, app: str | None, revision: int | str, dry_run: bool, force: bool
    ) -> ScheduleSync:
        if not app:
            raise ValueError('name: a sync needs the name of the app, as in App(name="shop")')
        if isinstance(revision, bool) or not isinstance(revision, int | str):
            raise TypeError(f"revision {revision!r}: must be an int or a str")
        schedules = [_job_fields(job) | self.with_zone(when) for when, job in self._all.values()]
        flags = {"dry_run": dry_run, "force": force}
        body = {"revision": str(revision), "schedules": schedules, **flags}
        answer = backend.request("PUT", f"/v1/apps/{app}/schedules", body)
        done = ScheduleSync(**{field.name: answer[field.name] for field in fields(ScheduleSync)})
        for text in done.warnings:
            log.warning("%s", text)
        return done
