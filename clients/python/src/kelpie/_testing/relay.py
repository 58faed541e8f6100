"""Turns the rows of an outbox table into jobs during a test.

With an outbox, an application writes its jobs as rows in its own database transaction, and a node's
*relay* enqueues the committed rows. A test often never commits, so a real relay would see nothing.
This relay reads the rows through the test's own connection, enqueues them at the test server, and
deletes them.
"""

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
    ignored: Container[str] = ()  # the uuids of rows that existed before the test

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
                except QueueFull:  # leave all rows of this queue in the table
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
    if "unique" not in fields:  # the API refuses a job with both `id` and `unique`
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
