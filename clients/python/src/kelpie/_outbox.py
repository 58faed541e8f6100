"""Lets an application enqueue a job only if its own database transaction commits.

A normal enqueue cannot be rolled back, and an enqueue after the commit is lost in a crash. So the
application inserts the job as a row of an outbox table, and the *relay* in a node enqueues the
committed rows. This module checks the job and builds that INSERT statement.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Literal

from ._codec import encode
from ._ids import new_id
from ._request import Request, check_name, check_request, sent_meta, tagged

_MAX_JOBS = 1000
_MAX_PAYLOAD = 1 << 20
_COLUMNS = ("uuid", "kind", "queue", "payload", "options")


@dataclass(frozen=True, slots=True)
class Statement:
    """An INSERT from `Outbox.insert`. Run it with `execute(statement.sql, statement.args)`."""

    sql: str
    args: tuple[str | None, ...] = field(repr=False)
    ids: list[str]
    """The ids that the jobs will get, in order. A duplicate of a `unique` job never gets its id."""


class Outbox:
    """A transactional outbox: it enqueues a job only if your database transaction commits.

    You insert the job as a row of an outbox table, and a Kelpie node that is set up to read the
    table turns each committed row into a job. This class only builds the SQL, so it needs neither a
    connection to Kelpie nor a database driver.

    Example::

        outbox = kelpie.Outbox("postgres")
        statement = outbox.insert(welcome.request("ada@example.com"))
        cursor.execute(statement.sql, statement.args)  # within your transaction

    Args:
        dialect: The type of the database. For MariaDB, use "mysql".
        table: The name of the outbox table, or schema.name.
        placeholder: The parameter style of your driver. The default is "?" for SQLite, and "%s"
            otherwise. Django always needs "%s", and asyncpg needs "$1".
    """

    def __init__(
        self,
        dialect: Literal["postgres", "mysql", "sqlite"],
        *,
        table: str = "kelpie_outbox",
        placeholder: Literal["?", "%s", "$1"] | None = None,
    ) -> None:
        if dialect not in ("postgres", "mysql", "sqlite"):
            raise ValueError(f"dialect {dialect!r}: must be postgres, mysql or sqlite")
        if placeholder not in (None, "?", "%s", "$1"):
            raise ValueError(f"placeholder {placeholder!r}: must be ?, %s or $1")
        if not re.fullmatch(r"([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}", table, re.ASCII):
            rule = "must be name or schema.name, each 1 to 63 of A-Z a-z 0-9 _ and no digit first"
            raise ValueError(f"table {table!r}: {rule}")
        quote = "`" if dialect == "mysql" else '"'
        self._dialect = dialect
        self._table = ".".join(quote + part + quote for part in table.split("."))
        self._placeholder = placeholder or ("?" if dialect == "sqlite" else "%s")

    def insert(self, requests: Request[Any] | Iterable[Request[Any]], /) -> Statement:
        """Return the INSERT statement for one `task.request(...)`, or for up to 1,000 requests.

        Execute the statement once, in your transaction. An invalid job raises ValueError.
        """
        jobs = list(requests) if isinstance(requests, Iterable) else [requests]
        if not 1 <= len(jobs) <= _MAX_JOBS:
            raise ValueError(f"{len(jobs)} jobs: one statement takes 1 to {_MAX_JOBS}")
        args: list[str | None] = []
        rows, ids = [], []
        for job in jobs:
            check_request(job)
            row_id = new_id()
            marks = [self._mark(len(args) + n + 1) for n in range(len(_COLUMNS))]
            if self._dialect == "postgres":  # some drivers bind each string as text
                marks[0] = f"CAST({marks[0]} AS uuid)"
            rows.append(f"({', '.join(marks)})")
            args += row_id, job.kind, job.queue, *_payload_and_options(tagged(job, job._hooks))
            ids.append(job.id or row_id)
        sql = f"INSERT INTO {self._table} ({', '.join(_COLUMNS)}) VALUES {', '.join(rows)}"
        return Statement(sql, tuple(args), ids)

    def _mark(self, n: int) -> str:
        return f"${n}" if self._placeholder == "$1" else self._placeholder


def _payload_and_options(job: Request[Any]) -> tuple[str | None, str | None]:
    if job.idempotency_key:
        raise ValueError("idempotency_key: an outbox has none; use id or unique")
    fields = json.loads(job.body)
    for name in "kind", "queue":
        if check_name(name, fields.pop(name)) == "cluster":
            raise ValueError(f"{name} 'cluster': this name is reserved")
    payload = encode(fields.pop("payload")) if "payload" in fields else None
    if payload and len(payload) > _MAX_PAYLOAD:
        raise ValueError(f"payload of {len(payload)} bytes: must be at most 1 MiB")
    check_fields(fields)
    if meta := sent_meta(job):
        fields["meta"] = meta
    if job.traceparent:
        fields["traceparent"] = job.traceparent
    return payload.decode() if payload else None, encode(fields).decode() if fields else None


def _one_of(*words: str) -> tuple[Callable[[Any], object], str]:
    return lambda value: value in words, "one of " + ", ".join(words)


def _lasts(least: int, days: int) -> tuple[Callable[[Any], object], str]:
    return lambda text: least <= _ms(text) <= days * 86_400_000, f"{least} ms to {days * 24} hours"


def _ms(text: str) -> int:
    return int(text.removesuffix("ms"))


def _is_key(value: Any) -> object:
    return isinstance(value, str) and re.fullmatch(r"[!-~]{1,100}", value)


# A node's rules for each option: a test of the value, and the rule in words. They are checked here
# because a bad row would otherwise fail only in the relay, after the commit.
_RULES: dict[str, tuple[Callable[[Any], object], str]] = {
    "priority": (lambda n: type(n) is int and 0 <= n <= 9, "0 to 9"),
    "max_attempts": (lambda n: type(n) is int and 1 <= n <= 1_000_000, "1 to 1000000"),
    "id": (_is_key, "1 to 100 printable ASCII characters without space"),
    "group": (_is_key, "1 to 100 printable ASCII characters without space"),
    "unique": (lambda s: isinstance(s, str) and 1 <= len(s.encode()) <= 512, "1 to 512 bytes"),
    "at": (lambda text: text >= "1970", "in 1970 or later"),
    "timeout": _lasts(1, 36500),
    "expires": _lasts(1, 36500),
    "retention": _lasts(0, 36500),
    "unique_for": _lasts(1, 366),
    "backoff_base": _lasts(1, 1),
    "backoff_max": _lasts(1, 1),
    "backoff": _one_of("quadratic", "exponential", "constant"),
    "unique_while": _one_of("waiting"),
    "on_duplicate": _one_of("refuse", "replace", "update"),
    "order": _one_of("strict", "skip-dead"),
    "wait_replicas": (lambda _: False, "left out; the relay has the setting outbox_replicas"),
}


def check_fields(fields: dict[str, Any]) -> None:
    for name, (is_valid, rule) in _RULES.items():
        if name in fields and not is_valid(fields[name]):
            raise ValueError(f"{name}={fields[name]!r}: must be {rule}")
    for one, other in ("delay", "at"), ("id", "unique"):
        if one in fields and other in fields:
            raise ValueError(f"{one} and {other}: give one of them")
    for name in "unique_for", "unique_while", "on_duplicate":
        if name in fields and "unique" not in fields:
            raise ValueError(f"{name}: the job needs unique")
    if "order" in fields and fields.get("group", "-") == "-":
        raise ValueError("order: the job needs a group")
    base = fields.get("backoff_base", "1000ms")
    if _ms(fields.get("backoff_max", base)) < _ms(base):
        raise ValueError(f"backoff_max: must be at least backoff_base, which is {base}")
