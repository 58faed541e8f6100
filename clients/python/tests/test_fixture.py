"""The fixture kelpie_jobs, which pytest finds in the installed wheel."""

import os
import shutil
import sys
import time
from pathlib import Path

import pytest
from programs import PATIENCE, python

import kelpie

pytestmark = pytest.mark.skipif(
    not os.environ.get("KELPIE_TEST_PYTHON"), reason="KELPIE_TEST_PYTHON is not set"
)


@pytest.fixture(autouse=True)
def _folder(binary: str, project: Path) -> None:
    """KELPIE_API names another node, which must get no job."""


def run_tests(files: dict[str, str], *arguments: str, exit_code: int = 0) -> str:
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    return python("-m", "pytest", "--quiet", "-Werror", *arguments, exit_code=exit_code)


PLAIN = """
import pytest, kelpie

app = kelpie.App()

@app.task(queue="fixture")
def work(): ...

@pytest.fixture
def kelpie_app():
    return app

@pytest.fixture
def order():
    work.options(id="order-1").enqueue()

@pytest.mark.parametrize("n", range(3))
def test_work(order, kelpie_jobs, n):
    assert [job.id for job in kelpie_jobs.drain()] == ["order-1"]
"""


def test_it_gets_the_jobs_of_earlier_fixtures(node: str) -> None:
    assert "3 passed" in run_tests({"test_plain.py": PLAIN})
    with pytest.raises(kelpie.NotFound):
        kelpie.App(node).queue("fixture").counts()


def test_it_finds_the_server_on_the_path(binary: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KELPIE_BINARY")
    Path("kelpie").symlink_to(binary)
    monkeypatch.setenv("PATH", os.getcwd(), prepend=os.pathsep)
    assert shutil.which("kelpie", path=os.path.dirname(sys.executable)) is None
    assert "3 passed" in run_tests({"test_plain.py": PLAIN})


def test_it_asks_for_the_app() -> None:
    log = run_tests({"test_none.py": "def test(kelpie_jobs): ..."}, exit_code=1)
    assert "define the fixture kelpie_app" in log


KILLED = """
import os, kelpie, kelpie.testing

app = kelpie.App()
with kelpie.testing.Jobs(app):
    print(app._client.transport.current().address, flush=True)
    os.kill(os.getpid(), 9)
"""


def test_the_server_ends_with_a_killed_test() -> None:
    app = kelpie.App(python("-c", KILLED, exit_code=-9).strip(), retry_for=0)

    def ask_until_it_fails() -> None:
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            app.request("GET", "/v1/ready")
            time.sleep(0.05)

    with pytest.raises(kelpie.Unavailable):
        ask_until_it_fails()


SETTINGS = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "kelpie.django", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
"""

TASKS = """
import kelpie.django
from django.contrib.auth.models import User

@kelpie.django.task
def add(name: str) -> None:
    User.objects.create(username=name)
    count.enqueue_on_commit()

@kelpie.django.task(keep_result=True)
async def count() -> int:
    return await User.objects.acount()

@kelpie.django.task
def nothing() -> None: ...
"""

DJANGO_TESTS = """
import asyncio, pytest
from django.contrib.auth.models import User
from django.db import transaction
from django.test import SimpleTestCase, TestCase
from kelpie.testing import Jobs
from shop.tasks import add, count, nothing

def buy(jobs):
    with transaction.atomic():
        add.enqueue_on_commit("undone")
        assert jobs.drain() == []
        transaction.set_rollback(True)
    with transaction.atomic():
        User.objects.create(username="ada")
        add.enqueue_on_commit("bob")
    assert [job.payload for job in jobs.pending()] == [{"name": "bob"}]
    ran = [(job.kind, job.result) for job in jobs.drain()]
    assert ran == [("shop.tasks.add", None), ("shop.tasks.count", 2)]
    assert (User.objects.count(), jobs.drain()) == (2, [])
    with transaction.atomic():
        add.enqueue_on_commit("left for the next test")

@pytest.mark.parametrize("n", range(2))
def test_db(kelpie_jobs, db, n):
    buy(kelpie_jobs)

@pytest.mark.parametrize("n", range(2))
@pytest.mark.django_db(transaction=True)
def test_commits(kelpie_jobs, n):
    buy(kelpie_jobs)

def test_transactional_db(kelpie_jobs, transactional_db):
    assert not transaction.get_connection().in_atomic_block
    buy(kelpie_jobs)

def test_adrain(kelpie_jobs, transactional_db):
    add.enqueue_on_commit("ada")
    assert [job.result for job in asyncio.run(kelpie_jobs.adrain())] == [None, 1]

def test_no_db(kelpie_jobs):
    nothing.enqueue()
    assert len(kelpie_jobs.drain()) == 1

def test_callbacks_run_once(db, kelpie_jobs, django_capture_on_commit_callbacks):
    with django_capture_on_commit_callbacks(execute=True):
        transaction.on_commit(nothing.enqueue)
    transaction.on_commit(lambda: 1 / 0, robust=True)
    transaction.on_commit(nothing.enqueue)
    assert len(kelpie_jobs.drain()) == 2

class WithoutPytest(TestCase):
    def test_buy(self):
        with Jobs() as jobs:
            buy(jobs)

    async def test_async(self):
        await User.objects.acreate(username="ada")
        async with Jobs() as jobs:
            await count.aenqueue()
            assert [job.result for job in await jobs.adrain()] == [1]

class WithoutDatabase(SimpleTestCase):
    def test_nothing(self):
        with Jobs() as jobs:
            nothing.enqueue()
            assert len(jobs.drain()) == 1
"""


@pytest.mark.parametrize("has_outbox", [True, False])
def test_django(has_outbox: bool) -> None:
    files = {
        "shop/settings.py": f'{SETTINGS}KELPIE = {{"outbox": {has_outbox}}}',
        "shop/__init__.py": "",
        "shop/tasks.py": TASKS,
        "test_shop.py": DJANGO_TESTS,
    }
    assert "11 passed" in run_tests(files, "--ds=shop.settings")
