"""Runs the examples of the README and of the manual as they stand."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from programs import python, worker

README = Path(__file__).parents[1] / "README.md"
DOCS = Path(__file__).parents[3] / "docs"


def extract(page: Path, to: Path) -> None:
    """Write each Python block whose first line names a file into that file."""
    for name, block in re.findall(r"```python\n# (\S+\.py)\n(.*?)```", page.read_text(), re.DOTALL):
        file = to / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(block)


def test_readme(project: Path) -> None:
    extract(README, project)
    command = re.findall(r"^python -m kelpie worker (.*)", README.read_text(), re.MULTILINE)[0]
    with worker(*command.split()):
        assert python("main.py") == "3\n"
    python("-c", "import test_jobs; test_jobs.test_count_words()")


HOOKED = """
from hooks import app

@app.task(queue="hooked", max_attempts=1)
def divide(n: int) -> float:
    return 1 / n
"""


def test_hooks(project: Path) -> None:
    extract(DOCS / "guides/middleware.md", project)
    (project / "tasks.py").write_text(HOOKED)
    python("-c", "import tasks; tasks.divide.enqueue(0)")
    log = python("-m", "kelpie", "worker", "hooks:app", "tasks", "--burst")
    assert re.search("open pools.*divide took.*attempt 1 of .*ZeroDiv.*close them", log, re.DOTALL)


def test_metadata(project: Path) -> None:
    extract(DOCS / "guides/middleware.md", project)
    python("-c", "from context import *; request_id.set('r1'); bill.enqueue()")
    log = python("-m", "kelpie", "worker", "context:app", "--burst")
    assert "{'request_id': 'r1', 'team': 'billing'}" in log


TEST_ALBUMS = """
from albums import app, publish, scan
from kelpie.testing import Recorder


def test_steps() -> None:
    with Recorder(app) as recorder:
        first = recorder.enqueue_step("scan", scan.request(17), adds_to="resize")
        last = recorder.enqueue_step("publish", publish.request(17), inputs={"resize": [3, 4]})
        recorder.drain()
    assert first.added[0] == ("resize", {"file": "cat.jpg"})
    assert last.result == 7
"""


def test_flows(project: Path) -> None:
    extract(DOCS / "guides/flows.md", project)
    (project / "test_albums.py").write_text(TEST_ALBUMS)
    python("-c", "import test_albums; test_albums.test_steps()")
    python("-m", "mypy", "--strict", "albums.py", "test_albums.py")
    with worker("albums:app"):
        assert python("albums.py") == "completed [25]\n"


def test_the_test_of_one_step(project: Path) -> None:
    page = (DOCS / "reference/client-calls.md").read_text()
    blocks = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    python("-c", f"import kelpie\napp = kelpie.App()\n{blocks[-1]}\ntest_total()")


PLACE_ORDER = """
import sqlite3, sys, orders

db = sqlite3.connect("shop.db")
db.executescript(sys.argv[1] + "; CREATE TABLE orders (id integer)")
orders.place_order(db, 17)
db.rollback()
print(db.execute("SELECT id, kind, payload, options FROM orders, kelpie_outbox").fetchall())
"""


def test_outbox(project: Path) -> None:
    extract(DOCS / "guides/outbox.md", project)
    command = [os.environ["KELPIE_TEST_BINARY"], "outbox", "schema", "sqlite"]
    rows = python("-c", PLACE_ORDER, subprocess.check_output(command, text=True))
    options = '{"delay":"60000ms","meta":{"kelpie.task":"orders.invoice"}}'
    assert rows.strip() == str([(17, "invoice", '{"order":17}', options)])


def test_the_task_for_users_of_celery(project: Path) -> None:
    extract(DOCS / "migrate/celery.md", project)
    python("billing.py")
    assert "charging 9.90" in python("-m", "kelpie", "worker", "billing:app", "--burst")


def test_a_reminder_is_moved_and_cancelled(project: Path) -> None:
    extract(DOCS / "reference/python.md", project)
    assert "due at 2" in python("reminders.py")


WEDNESDAYS = """
import datetime, patches

for day in "2025-10-01", "2025-10-08", "2025-10-15":
    at = datetime.datetime.fromisoformat(f"{day}T09:00+02:00")
    patches.patch.options(at=at).enqueue()
"""


def test_a_task_checks_the_day_of_its_tick(project: Path) -> None:
    extract(DOCS / "migrate/celery.md", project)
    python("-c", WEDNESDAYS)
    log = python("-m", "kelpie", "worker", "patches:app", "--burst")
    assert log.count("patching on") == log.count("patching on 2025-10-08") == 1


PAY = """
import monitored, payments

payments.pay(17)
newest = next(payments.app.flows())
assert payments.app.flow(newest.id).wait().state == "failed"
"""


def test_a_step_follows_the_last_attempt(project: Path) -> None:
    extract(DOCS / "migrate/celery.md", project)
    extract(DOCS / "reference/python.md", project)
    python("-m", "mypy", "--strict", "payments.py", "monitored.py")
    with worker("payments:app") as process:
        python("-c", PAY)
        process.terminate()
        assert "order 17 after ValueError: the card was declined" in process.communicate()[0]


@pytest.mark.usefixtures("binary")
def test_the_page_on_tests(project: Path) -> None:
    extract(DOCS / "guides/testing.md", project)
    assert "1 passed" in python("-m", "pytest", "test_mail.py")


ORDER = """
from fastapi.testclient import TestClient
from reports import api

client = TestClient(api)
id = client.post("/reports", json={"prices": [1, 2]}).json()["id"]
while (total := client.get(f"/reports/{id}").json()["total"]) is None:
    pass
assert total == 3
assert client.get("/reports/unknown").status_code == 404
"""


def test_fastapi(project: Path) -> None:
    extract(DOCS / "reference/python.md", project)
    with worker("reports:jobs"):
        python("-c", ORDER)
