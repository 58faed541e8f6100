"""Turns outbox rows into jobs. It reads through the test, whose rows may never be committed."""

from __future__ import annotations

import base64
import inspect
import json
import time
from collections.abc import Awaitable, Callable, Container, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

from .._errors import APIError, Conflict, KelpieError, QueueFull
from .._outbox import Outbox
from .._request import NO_PAYLOAD, Request, new_request
from .node import TestNode

Query: TypeAlias = Callable[[str], Any]
"""Executes a statement without arguments. For a SELECT it returns the rows, or an awaitable."""
Call: TypeAlias = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Calls a blocking function in the right thread."""


@dataclass(frozen=True)
class Relay:
    outbox: Outbox
    query: Query
    ignored: Container[str] = ()  # uuids

    async def flush(self, node: TestNode, call: Call) -> None:
        table = self.outbox._table
        columns = "seq, uuid, kind, queue, payload, options"
        select = f"SELECT {columns} FROM {table} WHERE error IS NULL ORDER BY seq"
        done, full = [], set()
        try:
            for row in await self._execute(call, select, list):
                seq, *job = row.values() if isinstance(row, Mapping) else row
                try:
                    if job[2] not in full and str(job[0]) not in self.ignored:
                        _enqueue(node, _request(*job))
                        done.append(str(int(seq)))
                except QueueFull:  # its rows wait
                    full.add(job[2])
                except (APIError, ValueError, TypeError) as error:
                    raise KelpieError(f"row {seq} of {table} makes no job: {error}") from None
        finally:
            if done:
                # Before a plain DELETE, sqlite3 would begin a transaction that nobody ends.
                start = "WITH unused AS (SELECT 1) " if self.outbox._dialect == "sqlite" else ""
                delete = f"{start}DELETE FROM {table} WHERE seq IN ({', '.join(done)})"
                await self._execute(call, delete, lambda _: None)

    async def _execute(self, call: Call, sql: str, read: Callable[[Any], Any]) -> Any:
        def run() -> tuple[Any]:
            result = self.query(sql)
            return (result if inspect.isawaitable(result) else read(result),)

        (result,) = await call(run)
        return read(await result) if inspect.isawaitable(result) else result


def _request(
    uuid: object, kind: str, queue: str, payload: str | None, options: str | None
) -> Request[Any]:
    fields = {"queue": queue, **(json.loads(options or "null") or {})}
    if "unique" not in fields:  # the API refuses an id beside it
        fields.setdefault("id", str(uuid))
    if payload is not None:
        fields["payload_base64"] = base64.b64encode(payload.encode()).decode()
    return new_request(kind, NO_PAYLOAD, fields, None, keeps_result=False)


def _enqueue(node: TestNode, job: Request[Any]) -> None:
    time.sleep(0.001)  # `pending` orders jobs by the millisecond of their enqueue
    try:
        node.enqueue(job)
    except Conflict:  # a duplicate makes no job
        return
