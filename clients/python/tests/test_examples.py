"""Runs the examples of the README and of the guide as they stand."""

import os
import re
import subprocess
from pathlib import Path

from programs import python, worker

README = Path(__file__).parents[1] / "README.md"
GUIDE = Path(__file__).parents[3] / "docs" / "python.md"


def extract(page: Path, to: Path) -> None:
    """Write each Python block into the file that its first line names."""
    for block in re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL):
        file = to / block.splitlines()[0].removeprefix("# ")
        assert file.suffix == ".py"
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
    extract(GUIDE, project)
    (project / "tasks.py").write_text(HOOKED)
    python("-c", "import tasks; tasks.divide.enqueue(0)")
    log = python("-m", "kelpie", "worker", "hooks:app", "tasks", "--burst")
    assert re.search("open pools.*divide took.*attempt 1 of .*ZeroDiv.*close them", log, re.DOTALL)


def test_metadata(project: Path) -> None:
    extract(GUIDE, project)
    python("-c", "from context import *; request_id.set('r1'); bill.enqueue()")
    log = python("-m", "kelpie", "worker", "context:app", "--burst")
    assert "{'request_id': 'r1', 'team': 'billing'}" in log


def test_flows(project: Path) -> None:
    extract(GUIDE, project)
    python("-c", "import test_albums; test_albums.test_steps()")
    python("-m", "mypy", "--strict", "albums.py", "test_albums.py")
    with worker("albums:app"):
        assert python("albums.py") == "completed [25]\n"


PLACE_ORDER = """
import sqlite3, sys, orders

db = sqlite3.connect("shop.db")
db.executescript(sys.argv[1] + "; CREATE TABLE orders (id integer)")
orders.place_order(db, 17)
db.rollback()
print(db.execute("SELECT id, kind, payload, options FROM orders, kelpie_outbox").fetchall())
"""


def test_outbox(project: Path) -> None:
    extract(GUIDE, project)
    command = [os.environ["KELPIE_TEST_BINARY"], "outbox", "schema", "sqlite"]
    rows = python("-c", PLACE_ORDER, subprocess.check_output(command, text=True))
    assert rows.strip() == str([(17, "invoice", '{"order":17}', '{"delay":"60000ms"}')])


SETTINGS = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
"""

SIGN_UP = """
import shop.worker
from django.core.management import call_command
from django.db import transaction
from django.test import RequestFactory
from shop.views import signup

def post(name):
    return signup(RequestFactory().post("/", {"name": name, "email": name + "@example.org"}))

call_command("migrate")
with transaction.atomic():
    post("undone")
    transaction.set_rollback(True)
assert post("ada").status_code == 201
"""

WATCH_CONNECTION = """
from django.db import connection
from shop.jobs import app
import shop.worker

@app.middleware
def inner(job):
    print("a connection was open before the job:", connection.connection is not None)
    yield
"""


def test_django(project: Path) -> None:
    extract(GUIDE, project)
    (project / "shop/settings.py").write_text(SETTINGS)
    (project / "watch.py").write_text(WATCH_CONNECTION)
    python("-c", SIGN_UP + "post('bob')")
    log = python("-m", "kelpie", "worker", "shop.worker:app", "watch", "--burst", "--concurrency=1")
    assert re.findall(r"To: (\w+)", log) == ["ada", "bob"]
    assert re.findall(r"before the job: (\w+)", log) == ["False", "False"]


LOSE_CONNECTION = """
from shop.worker import app
from asgiref.sync import sync_to_async
from django.contrib.auth.models import User
from django.db import connection

@app.task(queue="lossy", max_attempts=1)
async def count():
    print("users:", await User.objects.acount())
    await sync_to_async(lambda: connection.connection.close())()
"""

IN_A_TEST_CASE = """
import lossy
from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import transaction
from kelpie.testing import Recorder
from shop.jobs import app, welcome

call_command("migrate")
with transaction.atomic(), Recorder(app) as recorder:
    welcome.enqueue(User.objects.create_user("ada", "ada@example.org").pk)
    recorder.drain()
lossy.count.enqueue()
lossy.count.enqueue()
"""


def test_django_keeps_the_transaction_of_a_test_and_replaces_a_lost_connection(
    project: Path,
) -> None:
    extract(GUIDE, project)
    (project / "shop/settings.py").write_text(SETTINGS)
    (project / "lossy.py").write_text(LOSE_CONNECTION)
    assert "To: ada" in python("-c", IN_A_TEST_CASE)
    log = python("-m", "kelpie", "worker", "lossy", "--queues=lossy", "--burst", "--concurrency=1")
    assert log.count("users: 1") == 2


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
    extract(GUIDE, project)
    with worker("reports:jobs"):
        python("-c", ORDER)
