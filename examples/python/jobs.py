"""Two tasks that are safe to run twice: one with a unique key, and one with the fence."""

import os
import secrets
import sqlite3
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import kelpie

app = kelpie.App()

DATABASE = Path(os.environ.get("KELPIE_CHAOS_DIR", "."), "tickets.db")
TABLES = """
CREATE TABLE IF NOT EXISTS payments (order_id integer NOT NULL UNIQUE, cents integer NOT NULL);
CREATE TABLE IF NOT EXISTS tickets (order_id integer PRIMARY KEY, code text, fence integer);
"""


def query(sql: str, *args: object) -> list[Any]:
    """Run one statement in its own transaction, and return its rows."""
    with closing(sqlite3.connect(DATABASE, timeout=60, isolation_level=None)) as db:
        db.executescript(TABLES)  # a larger application has migrations for that
        return db.execute(sql, args).fetchall()


@app.task("payment.book", queue="tickets")
def book_payment(order: int, cents: int) -> None:
    """The table takes an order only once, so a second run changes nothing."""
    time.sleep(0.1)  # ask the bank here, with the order as the idempotency key
    query("INSERT INTO payments VALUES (?, ?) ON CONFLICT DO NOTHING", order, cents)


@app.task("ticket.issue", queue="tickets", retention=3600)
def issue_ticket(order: int) -> str:
    """Return the code for the customer.

    Each run makes another code, and only the last run's result counts. An earlier run can
    still be going on, so the fence keeps it from replacing the code.
    """
    fence = kelpie.current_job().fence
    code = secrets.token_hex(8)
    time.sleep(1)  # render the ticket here
    query(
        "INSERT INTO tickets VALUES (?, ?, ?) ON CONFLICT (order_id)"
        " DO UPDATE SET code = excluded.code, fence = excluded.fence"
        " WHERE excluded.fence > tickets.fence",
        order,
        code,
        fence,
    )
    return code
