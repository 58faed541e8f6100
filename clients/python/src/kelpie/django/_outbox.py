"""Creates, writes and reads the outbox table through Django's database connections.

With `KELPIE["outbox"]`, a job is first written as a row of that table, inside the application's own
transaction. So the job exists exactly if the transaction commits. A node's *relay* later turns the
row into a real job, and deletes the row.
"""

from __future__ import annotations

import json
import re
from typing import Any, Literal

from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from .._client import Record
from .._outbox import Outbox
from .._request import Request
from ._settings import Config

# Kelpie's SQL dialect for each vendor name of Django, and the table's columns in each dialect. A
# test compares the columns with the output of `kelpie outbox schema`.
_DIALECTS: dict[str, Literal["postgres", "mysql", "sqlite"]] = {
    "postgresql": "postgres",
    "mysql": "mysql",
    "sqlite": "sqlite",
}
_COLUMNS = {
    "postgres": """(
  seq        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  uuid       uuid NOT NULL DEFAULT gen_random_uuid(),
  kind       text NOT NULL,
  queue      text NOT NULL DEFAULT 'default',
  payload    text,
  options    text,
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  error      text
)""",
    "mysql": """(
  seq        bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
  uuid       varchar(100) NOT NULL DEFAULT (uuid()),
  kind       varchar(255) NOT NULL,
  queue      varchar(255) NOT NULL DEFAULT 'default',
  payload    longtext,
  options    longtext,
  created_at datetime(3) NOT NULL DEFAULT (utc_timestamp(3)),
  error      text
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin""",
    "sqlite": """(
  seq        INTEGER PRIMARY KEY,
  uuid       TEXT NOT NULL DEFAULT (lower(hex(randomblob(16)))),
  kind       TEXT NOT NULL,
  queue      TEXT NOT NULL DEFAULT 'default',
  payload    TEXT,
  options    TEXT,
  created_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
  error      TEXT
)""",
}


def is_supported(vendor: str) -> bool:
    return vendor in _DIALECTS


def outbox_of(settings: Config) -> Outbox:
    vendor = connections[settings.database].vendor
    if not is_supported(vendor):
        raise ImproperlyConfigured(
            f'KELPIE["outbox"]: needs PostgreSQL, MySQL or SQLite, and database'
            f" {settings.database!r} is {vendor}"
        )
    return Outbox(_DIALECTS[vendor], table=settings.outbox_table, placeholder="%s")


def create_statement(outbox: Outbox) -> str:
    return f"CREATE TABLE IF NOT EXISTS {outbox._table} {_COLUMNS[outbox._dialect]}"


def insert(settings: Config, job: Request[Any]) -> str:
    """Write the row in the present transaction, and return the id of its job."""
    statement = outbox_of(settings).insert(job)
    with connections[settings.database].cursor() as cursor:
        cursor.execute(statement.sql, statement.args)
    return statement.ids[0]


def read(settings: Config, queue: str, id: str) -> Record | None:
    """Return a row as a waiting job, or None if the table has no such row (any more)."""
    if not re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", id):
        return None
    query = f"SELECT kind, payload FROM {outbox_of(settings)._table} WHERE uuid = %s AND queue = %s"
    with connections[settings.database].cursor() as cursor:
        cursor.execute(query, [id, queue])
        if not (row := cursor.fetchone()):
            return None
    payload = json.loads(row[1] or "null")
    return {"id": id, "queue": queue, "kind": row[0], "state": "waiting", "payload": payload}


def oldest_row(settings: Config) -> str | None:
    """Return the uuid of the first row that waits for a relay."""
    table = outbox_of(settings)._table
    with connections[settings.database].cursor() as cursor:
        cursor.execute(f"SELECT uuid FROM {table} WHERE error IS NULL ORDER BY seq LIMIT 1")
        return str(row[0]) if (row := cursor.fetchone()) else None
