"""The conformance suite relays these rows, and checks that a node rejects the same jobs."""

import json
import uuid
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider

import kelpie

app = kelpie.App()
outbox = kelpie.Outbox("sqlite")


@app.task("mail.send", queue="mail", max_attempts=5)
def send(to: str) -> None: ...


@pytest.mark.parametrize(
    ("box", "table", "values"),
    [
        (outbox, '"kelpie_outbox"', "(?, ?, ?, ?, ?), (?, ?, ?, ?, ?)"),
        (
            kelpie.Outbox("mysql", table="shop.order"),
            "`shop`.`order`",
            "(%s, %s, %s, %s, %s), (%s, %s, %s, %s, %s)",
        ),
        (
            kelpie.Outbox("postgres", table="Jobs", placeholder="$1"),
            '"Jobs"',
            "(CAST($1 AS uuid), $2, $3, $4, $5), (CAST($6 AS uuid), $7, $8, $9, $10)",
        ),
    ],
)
def test_the_statement_fits_the_driver(box: kelpie.Outbox, table: str, values: str) -> None:
    sql = box.insert(send.request(to) for to in "ab").sql
    assert sql == f"INSERT INTO {table} (uuid, kind, queue, payload, options) VALUES {values}"


def test_a_row_has_payload_and_options() -> None:
    jobs = send.options(id="a-1").request("é\0\ud800"), app.job_request("tick")
    statement = outbox.insert(jobs)
    first, second = statement.args[0], statement.args[5]
    assert statement.args == (
        *(first, "mail.send", "mail", '{"to":"é\\u0000\\ud800"}', '{"max_attempts":5,"id":"a-1"}'),
        *(second, "tick", "default", None, None),
    )
    assert statement.ids == ["a-1", second]
    assert uuid.UUID(first) != uuid.UUID(second)
    assert outbox.insert(app.job_request("tick", None)).args[3] == "null"
    assert "é" not in repr(statement)


def test_a_row_has_the_current_trace() -> None:
    with TracerProvider().get_tracer("test").start_as_current_span("order") as span:
        options = json.loads(outbox.insert(send.request("a")).args[4] or "")
    assert options["traceparent"].startswith(f"00-{span.get_span_context().trace_id:032x}-")


@pytest.mark.parametrize("table", ["", "1a", "a.b.c", "a.", 'a"b', "a b", "é", "a\n", "a" * 64])
def test_a_wrong_table_is_refused(table: str) -> None:
    with pytest.raises(ValueError, match=r"must be name or schema\.name"):
        kelpie.Outbox("postgres", table=table)


@pytest.mark.parametrize(
    ("jobs", "message"),
    [
        ([], "0 jobs: one statement takes 1 to 1000"),
        ([send.request("a")] * 1001, "1001 jobs"),
        (send.options(priority=10).request("a"), "priority=10: must be 0 to 9"),
        (send.options(wait_replicas=1).request("a"), "outbox_replicas"),
        (send.options(idempotency_key="k").request("a"), "use id or unique"),
    ],
)
def test_wrong_jobs_are_refused(jobs: Any, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        outbox.insert(jobs)


def test_mypy_sees_mistakes() -> None:
    with pytest.raises(ValueError, match="dialect 'oracle'"):
        kelpie.Outbox("oracle")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="placeholder ':1'"):
        kelpie.Outbox("sqlite", placeholder=":1")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match=r"expected task\.request"):
        outbox.insert(send)  # type: ignore[arg-type]
