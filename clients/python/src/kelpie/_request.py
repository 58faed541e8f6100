"""Turns a job's payload and options into a Request: a job that is ready to be sent.

Enqueues, steps of flows, schedules and outbox rows all start from a Request. So the options are
translated here, in one place, from Python values such as a timedelta to the fields of the HTTP API.
Metadata stays apart from the job's JSON until the job is sent, because hooks may still change it.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, Generic, Literal, TypeAlias, TypedDict, TypeVar
from uuid import UUID

from ._codec import Decoder, encode, unchanged
from ._meta import check_meta, mark_alone, with_mark, with_meta
from ._warnings import log, take_turn

R = TypeVar("R", covariant=True)

Duration: TypeAlias = float | timedelta
"""A length of time: a number of seconds, or a timedelta."""

_MAX_DELAY = 100 * 365 * 24 * 3600


class JobOptions(TypedDict, total=False):
    """The options of a job, for `@app.task(...)`, `task.options(...)` and `App.enqueue`.

    None means the default. Durations are seconds or a timedelta.
    """

    queue: str | None
    """The queue in which the job waits. The default is "default"."""
    priority: int | None
    """From 0 to 9. Jobs with a higher priority run first. The default is 5."""
    max_attempts: int | None
    """How often the job is tried before it is dead (has failed for good). The default is 3."""
    timeout: Duration | None
    """How long one attempt may run. The default is 30 minutes."""
    backoff: Literal["quadratic", "exponential", "constant"] | None
    """How the wait between attempts grows. The default is quadratic (1 s, 4 s, 9 s)."""
    backoff_base: Duration | None
    """The wait before the first retry. The default is 1 s."""
    backoff_max: Duration | None
    """The longest wait between two attempts. The default is 24 hours."""
    keep_result: bool | None
    """Keep the job's state and result after its end, so that `JobHandle.result` works.

    They are kept for an hour, or for the job's `retention`.
    """
    retention: Duration | None
    """How long the whole job, with its payload, is kept after it has completed."""
    delay: Duration | None
    """Run the job no earlier than this long from now. A negative delay counts as 0."""
    at: datetime | None
    """Run the job no earlier than this time, which needs a time zone.

    Do not combine with `delay`.
    """
    expires: Duration | None
    """Cancel the job instead of starting an attempt this long after the job was due."""
    id: str | int | UUID | None
    """Your own id for the job, instead of a generated id.

    A second job with this id in the same queue raises JobExists while the first job is unfinished,
    dead, or kept by its own `retention` or `keep_result`. The id also stays taken for 10 minutes
    after the first job has ended, so that a repeated enqueue stores no second job. If the first job
    was cancelled or removed, the error in that time is a plain Conflict.
    """
    unique: str | int | UUID | None
    """A key to deduplicate jobs. Only one job of this task and queue has the key at a time.

    By default a duplicate is not stored, and `enqueue` returns the handle of the existing job with
    `duplicate` set to True.
    """
    unique_for: Duration | None
    """Keep the `unique` key taken for at least this long, even after the job has ended."""
    unique_while: Literal["waiting"] | None
    """With "waiting", the `unique` key is free again as soon as the job starts."""
    on_duplicate: Literal["refuse", "replace", "update"] | None
    """What to do if another job has the `unique` key.

    "refuse", the default, drops the new job. "replace" replaces the waiting job, and "update" does
    so but keeps the due time of the waiting job. If the other job is already running, both store a
    new job.
    """
    group: str | int | UUID | None
    """A key such as a tenant. The groups of a queue get a fair share of its workers."""
    order: Literal["strict", "skip-dead"] | None
    """Run the jobs of the `group` one after the other.

    With "strict", a job that has failed for good blocks the later jobs of its group. With
    "skip-dead", the later jobs go on.
    """
    meta: Mapping[str, str | int | UUID | None] | None
    """Up to 16 short pairs of text, such as a request id.

    They are merged with the task's `meta`.
    """
    wait_replicas: int | None
    """Fail the enqueue unless this many Redis replicas confirm the job. It is stored either way."""
    idempotency_key: str | None
    """An enqueue that is repeated with this key stores no second job.

    The default is a new key for each call.
    """
    traceparent: str | None
    """The W3C trace context. The default comes from the current span or job."""


def seconds(duration: Duration) -> float:
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if isinstance(duration, int | float):
        return duration
    raise TypeError(f"must be seconds or a timedelta, not {type(duration).__name__}")


def duration_text(duration: Duration) -> str:
    return f"{round(seconds(duration) * 1000)}ms"


def delay_text(delay: Duration) -> str:
    """Return the nearest delay that a node accepts. NaN becomes 0."""
    return duration_text(min(max(0, seconds(delay)), _MAX_DELAY))


def check_name(what: str, name: str) -> str:
    if not isinstance(name, str) or not re.fullmatch(r"(?!\.\.?$)[A-Za-z0-9._-]{1,100}", name):
        raise ValueError(f"{what} {name!r}: must be 1 to 100 of A-Z a-z 0-9 . _ -")
    return name


def _time_text(at: datetime) -> str:
    if not isinstance(at, datetime) or at.utcoffset() is None:
        raise ValueError("must be a datetime with a time zone")
    return at.isoformat()


def key_text(key: Any) -> Any:
    """Convert an int, a UUID or an Enum to text, because keys are often ids of database rows.

    Any other value is returned unchanged, and a node refuses it unless it is a string.
    """
    if isinstance(key, Enum):
        key = key.value
    return str(key) if isinstance(key, int | UUID) and not isinstance(key, bool) else key


def partition(queue: str, key: str | int | UUID) -> str:
    """Spread the jobs of a busy queue over eight queues, by a key such as a customer id.

    Returns a name from `QUEUE-1of8` to `QUEUE-8of8`, and always the same name for the same key. A
    Redis Cluster spreads these eight queues evenly over its masters.
    """
    if not isinstance(text := key_text(key), str):
        raise TypeError(f"key: must be a string, an int or a UUID, not {type(key).__name__}")
    return f"{check_name('queue', queue)}-{zlib.crc32(text.encode()) % 8 + 1}of8"


def cron_text(cron: str | timedelta) -> str:
    if not isinstance(cron, timedelta):
        return cron
    if cron.microseconds or cron <= timedelta(0):
        raise ValueError(f"cron {cron}: an interval must be whole seconds, and above 0")
    return f"@every {cron // timedelta(seconds=1)}s"


def _header_text(text: str) -> str:
    if not re.fullmatch(r"[ -~]*", text):
        raise ValueError("must be printable ASCII")
    return text


def _meta_texts(meta: Any) -> dict[str, Any]:
    if not isinstance(meta, Mapping):
        raise ValueError(f"meta: must be a mapping, not {type(meta).__name__}")
    texts = {key: key_text(value) for key, value in meta.items() if value is not None}
    check_meta(texts)
    return texts


def combined(options: JobOptions, over: JobOptions) -> JobOptions:
    """Return the options of both. Metadata is combined pair by pair."""
    both: JobOptions = {**options, **over}
    if (first := options.get("meta")) and isinstance(second := over.get("meta"), Mapping):
        both["meta"] = {**first, **second}
    return both


_DURATIONS = ("timeout", "backoff_base", "backoff_max", "retention", "expires", "unique_for")
_CONVERTERS: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(JobOptions.__annotations__, unchanged),
    **dict.fromkeys(_DURATIONS, duration_text),
    **dict.fromkeys(("id", "unique", "group"), key_text),
    "delay": delay_text,
    "at": _time_text,
    "idempotency_key": _header_text,
    "traceparent": _header_text,
}


def job_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Translate options to the names and values of the HTTP API. The node checks their ranges."""
    fields: dict[str, Any] = {"queue": "default"}
    for name, value in options.items():
        if name not in _CONVERTERS:
            raise TypeError(f"unknown option {name!r}: must be one of {', '.join(_CONVERTERS)}")
        if value is None:
            continue
        try:
            fields[name] = _CONVERTERS[name](value)
        except (TypeError, ValueError, OverflowError) as error:
            raise ValueError(f"{name}={value!r}: {error}") from None
    check_name("queue", fields["queue"])  # it is a part of the path
    if "meta" in fields:
        fields["meta"] = _meta_texts(fields["meta"])
    if fields.pop("keep_result", False):
        fields["await"] = True
    return fields


def due_fields(delay: Duration | None, at: datetime | None) -> dict[str, str]:
    """Return the body of a reschedule."""
    if (delay is None) == (at is None):
        raise ValueError("delay and at: give one of them")
    fields = job_fields({"delay": delay, "at": at})
    del fields["queue"]
    return fields


def keeps_result(fields: Mapping[str, Any]) -> bool:
    return "await" in fields or fields.get("retention", "0ms") != "0ms"


@dataclass(frozen=True, slots=True)
class Request(Generic[R]):
    """A job that is built but not enqueued yet. `task.request(...)` returns it.

    Pass it to `App.enqueue_many`, `Step.job`, `App.schedule` or `Outbox.insert`.
    """

    kind: str
    """The job type, which selects the task."""
    queue: str
    id: str | None
    """The job's option `id`, or None if the id will be generated."""
    body: bytes = field(repr=False)
    """The job as JSON, without `meta`, `idempotency_key` and `traceparent`."""
    idempotency_key: str | None
    traceparent: str | None
    _keeps_result: bool
    _decode_result: Decoder = field(repr=False)
    meta: dict[str, Any] = field(default_factory=dict, repr=False, hash=False)
    """The job's metadata. A hook of `App.on_enqueue` may change this dictionary."""
    # the app's enqueue hooks, which an Outbox runs because it has no App
    _hooks: Sequence[EnqueueHook] = field(default=(), repr=False, compare=False)
    # names the task's function, such as "sms.send": see _meta.py
    _mark: str = field(default="", repr=False, compare=False)


EnqueueHook: TypeAlias = Callable[[Request[Any]], object]


def tagged(job: Request[R], hooks: Sequence[EnqueueHook]) -> Request[R]:
    """Return a job with its final metadata. Hooks change a copy, since a request may be reused."""
    if not hooks and not job.meta:
        return job
    named = job.meta
    job = replace(job, meta=dict(named))
    for hook in hooks:
        hook(job)
    try:
        texts = _meta_texts(job.meta)
    except ValueError:
        texts = _fitting_meta(job, named)
    job.meta.clear()
    job.meta.update(texts)
    return job


def _fitting_meta(job: Request[Any], named: Mapping[str, Any]) -> dict[str, Any]:
    """Return the caller's own pairs, with each change of the hooks that stays within the limits."""
    texts = _meta_texts({key: named[key] for key in named if job.meta.get(key) is not None})
    for key, value in job.meta.items():
        try:
            texts = _meta_texts(texts | {key: value})
        except ValueError as error:
            # warn by kind, because keys may come from outside and never repeat
            if take_turn("hook's pair", job.kind):
                text = "a job of kind %s goes without the pair %.80r of on_enqueue: %s"
                log.warning(text, job.kind, key, error)
    return texts


def text_of(job: Request[Any]) -> bytes:
    """Return the JSON of a job with its metadata."""
    if job.meta:
        return with_meta(job.body, sent_meta(job))
    return job.body[:-1] + mark_alone(job._mark) if job._mark else job.body


def sent_meta(job: Request[Any]) -> dict[str, Any]:
    """Return the metadata that a job is stored with."""
    return with_mark(job.meta, job._mark)


def check_request(job: object) -> None:
    if not isinstance(job, Request):
        raise TypeError(f"expected task.request(...), got {type(job).__name__}")


def check_payload(payload: Any) -> Any:
    if isinstance(payload, Request):
        raise TypeError("expected task.payload(...), got a request: the step has the options")
    return payload


NO_PAYLOAD: Any = object()


def new_request(
    kind: str,
    payload: Any,
    fields: Mapping[str, Any],
    traceparent: str | None,
    keeps_result: bool,
    decode_result: Decoder = unchanged,
    hooks: Sequence[EnqueueHook] = (),
    mark: str = "",
) -> Request[Any]:
    job = {"kind": kind, **fields}
    if payload is not NO_PAYLOAD:
        job["payload"] = payload
    key = job.pop("idempotency_key", None)
    traceparent = job.pop("traceparent", traceparent)
    meta = dict(job.pop("meta", ()))
    return Request(
        kind,
        job["queue"],
        job.get("id"),
        encode(job),
        key,
        traceparent,
        keeps_result,
        decode_result,
        meta,
        hooks,
        mark,
    )
