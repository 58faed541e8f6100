"""kelpie.django: its settings, its tasks, and enqueues on commit."""

import os
import re
import sqlite3
import subprocess
from contextlib import closing

import pytest
from django_project import create, manage, shell, write
from programs import python

import kelpie

pytestmark = pytest.mark.usefixtures("project")


def test_the_core_package_imports_no_django() -> None:
    python("-c", "import sys, kelpie.__main__, kelpie.testing; assert 'django' not in sys.modules")


def test_qualified_names() -> None:
    app = kelpie.App(qualified_names=True)

    def cleanup() -> None: ...

    assert app.task(cleanup).kind == "test_django.cleanup"
    assert app.task("own")(cleanup).kind == "own"
    with pytest.raises(TypeError, match=r"needs @kelpie\.django\.task"):
        app.task(cleanup).enqueue_on_commit()
    cleanup.__module__ = "__main__"
    with pytest.raises(ValueError, match="move it out of the main module"):
        app.task(cleanup)


CLEANUP = """
import kelpie.django

@kelpie.django.task(queue="cleanups")
def cleanup():
    print("ran", kelpie.current_job().kind)
"""


@pytest.mark.parametrize("flags", [[], ["--preload"]])
def test_a_worker_finds_the_tasks_of_all_apps_and_views(flags: list[str]) -> None:
    create(CLEANUP, "INSTALLED_APPS += ['blog']\nROOT_URLCONF = 'config.urls'")
    write("blog/tasks.py", CLEANUP)
    write("config/urls.py", CLEANUP + "urlpatterns = []")
    shell(
        "import blog.tasks, config.urls, shop.tasks\n"
        "for module in blog.tasks, config.urls, shop.tasks: module.cleanup.enqueue()"
    )
    kinds = re.findall(r"ran (\S+)", manage("kelpie_worker", "--burst", "--concurrency=1", *flags))
    assert sorted(kinds) == ["blog.tasks.cleanup", "config.urls.cleanup", "shop.tasks.cleanup"]


WRONG_SETTINGS = """
from django.core import checks
from django.test import override_settings

for wrong in (
    "on", {"API": "x", "outbox": "yes"}, {"colour": 1}, {"api": "redis://x"}, {"api": [1]},
    {"api": "http://x:y"}, {"token": b"secret"}, {"request_timeout": 0}, {"database": "other"},
    {"outbox_table": "a b"}, {"api": "https://x", "ca_file": "none.pem"},
):
    with override_settings(KELPIE=wrong):
        print(*(message.msg for message in checks.run_checks(tags=["kelpie"])))
"""


def test_the_checks_name_the_wrong_setting() -> None:
    create()
    expected = [
        "KELPIE: must be a dict, not str",
        'KELPIE["API"]: there is no such setting; did you mean "api"?; KELPIE["outbox"]: must be',
        'KELPIE["colour"]: there is no such setting; the keys are api, ',
        """KELPIE["api"] 'redis://x': must be a URL""",
        'KELPIE["api"]: must be a URL or a list of URLs',
        'KELPIE["api"]: Port ',
        'KELPIE["token"]: must be a string, not bytes',
        'KELPIE["request_timeout"] 0: must be above 0',
        """KELPIE["database"]: DATABASES has no 'other'""",
        """KELPIE["outbox_table"]: table 'a b': must be""",
        """KELPIE["ca_file"] 'none.pem' is neither a file""",
    ]
    for line, start in zip(shell(WRONG_SETTINGS).splitlines(), expected, strict=True):
        assert line.startswith(start)


def test_wrong_settings_stop_a_worker_and_an_enqueue(monkeypatch: pytest.MonkeyPatch) -> None:
    create(CLEANUP, "KELPIE = {'outbx': True}")
    for flags in [], ["--skip-checks"]:
        assert 'KELPIE["outbx"]' in manage("kelpie_worker", *flags, exit_code=78)
    error = shell("import shop.tasks; shop.tasks.cleanup.enqueue()", exit_code=1)
    assert 'ImproperlyConfigured: KELPIE["outbx"]' in error
    create()
    assert "there are no tasks" in manage("kelpie_worker", exit_code=78)
    monkeypatch.setenv("KELPIE_API", "nowhere")
    assert "KELPIE_API 'nowhere'" in manage("kelpie_worker", exit_code=78)


def test_an_outbox_on_sqlite_needs_immediate_transactions() -> None:
    create(settings="KELPIE = {'outbox': True}")
    assert "no issues" in manage("check")
    create(settings="KELPIE = {'outbox': True}\nDATABASES['default']['OPTIONS'] = {}")
    assert "kelpie.W001" in manage("check")


SAY = """
@task(queue="commits")
def say(word: str):
    print("said", word)
"""

TRANSACTIONS = """
from django.db import transaction
from shop.tasks import say

say.enqueue_on_commit("alone")
with transaction.atomic():
    say.enqueue_on_commit("undone")
    transaction.set_rollback(True)
with transaction.atomic():
    say.options(priority=5).enqueue_on_commit("committed")
    with transaction.atomic():
        say.enqueue_on_commit("savepoint")
        transaction.set_rollback(True)
"""

ONE_FAILS = """
with transaction.atomic():
    say.options(priority=77).enqueue_on_commit("refused")
    say.enqueue_on_commit("later")
"""


def test_only_committed_jobs_are_enqueued_and_a_refused_one_costs_no_other() -> None:
    create(SAY)
    log = shell(TRANSACTIONS + ONE_FAILS)
    assert re.search("cannot enqueue a job of kind shop.tasks.say.*priority", log, re.DOTALL)
    log = manage("kelpie_worker", "--burst", "--concurrency=1")
    assert re.findall(r"said (\w+)", log) == ["alone", "committed", "later"]


def rows(query: str, database: str = "db.sqlite3") -> list[str]:
    with closing(sqlite3.connect(database)) as db:
        return [row[0] for row in db.execute(query)]


def test_with_an_outbox_the_rows_commit_with_the_transaction() -> None:
    create(SAY, "KELPIE = {'outbox': True}")
    manage("migrate")
    shell(TRANSACTIONS)
    committed = ['{"word":"alone"}', '{"word":"committed"}']
    assert rows("SELECT payload FROM kelpie_outbox") == committed
    manage("migrate", "kelpie", "zero")
    manage("migrate")  # the table exists
    assert rows("SELECT payload FROM kelpie_outbox") == committed


OTHER_DATABASE = """
DATABASES["orders"] = DATABASES["default"] | {"NAME": "orders.sqlite3"}
KELPIE = {"outbox": True, "database": "orders", "outbox_table": "%s"}
"""


def test_the_table_follows_the_settings() -> None:
    tables = "SELECT name FROM sqlite_master WHERE name LIKE 'jobs%'"
    create(SAY, OTHER_DATABASE % "jobs")
    assert 'IF NOT EXISTS "jobs"' in manage("sqlmigrate", "kelpie", "0001", "--database=orders")
    manage("migrate", "kelpie")
    manage("migrate", "kelpie", "--database=orders")
    create(SAY, OTHER_DATABASE % "jobs_renamed")
    manage("migrate", "kelpie", "--database=orders")
    assert (rows(tables), rows(tables, "orders.sqlite3")) == ([], ["jobs", "jobs_renamed"])
    error = shell(TRANSACTIONS, exit_code=1)
    assert """the transaction is in database 'default', but KELPIE["database"] is""" in error


@pytest.mark.parametrize("dialect", ["postgres", "mysql", "sqlite"])
def test_the_table_is_that_of_the_server(dialect: str) -> None:
    create()
    command = [os.environ["KELPIE_TEST_BINARY"], "outbox", "schema", dialect]
    schema = re.sub(r"/\*.*?\*/", "", subprocess.check_output(command, text=True), flags=re.DOTALL)
    ours = shell(
        "import kelpie.django._outbox as outbox\n"
        f"print(outbox.create_statement(outbox.Outbox({dialect!r})) + ';')"
    )
    assert ours.split() == schema.split()


ZONES = """
from datetime import timedelta

@task("zones.local", cron="@yearly")
def local(): ...

app.schedule("zones.own", local, cron="@yearly", zone="UTC")
app.schedule("zones.interval", local, every=timedelta(days=300))
"""

PRINT_ZONES = """
from shop.tasks import app, local

app.set_schedule("zones.set", "@yearly", local.request())
for name in "zones.local", "zones.own", "zones.interval", "zones.set":
    print(app.request("GET", "/v1/schedules/" + name).get("zone") or "UTC")
    app.remove_schedule(name)
"""


def test_schedules_follow_the_time_zone_of_the_project() -> None:
    create(ZONES, "KELPIE = {'name': 'zones'}\nTIME_ZONE = 'Europe/Berlin'")
    manage("kelpie_schedules", "sync", "--revision=1")
    assert shell(PRINT_ZONES).split() == ["Europe/Berlin", "UTC", "UTC", "Europe/Berlin"]


def test_the_tasks_of_a_missing_task_queue_are_skipped() -> None:
    create(CLEANUP, "INSTALLED_APPS.insert(0, 'blog')\nimport sys; sys.modules['celery'] = None")
    write("blog/tasks.py", "from celery import shared_task")
    assert "Kelpie skips blog.tasks, since celery is missing" in manage("check")
    shell("import kelpie.django; kelpie.django.app.enqueue('shop.tasks.cleanup', queue='cleanups')")
    assert "ran shop.tasks.cleanup" in manage("kelpie_worker", "--burst")
    for text in "import celery" + CLEANUP, "import forgotten":
        write("blog/tasks.py", text)
        assert "ModuleNotFoundError" in manage("check", exit_code=1)


TEXTS = """
import pytest, warnings
from django.utils import functional, safestring, translation
from kelpie.testing import Recorder
from shop.tasks import *

warnings.simplefilter("error")
yes, html = translation.gettext_lazy("Yes"), safestring.mark_safe("<b>")
with Recorder(app) as recorder, translation.override("de"):
    mail.enqueue(yes, [html, {"a": yes}])
    pytest.raises(TypeError, mail.enqueue, html, functional.lazy(list, list)())
assert recorder.jobs[0].payload == {"subject": "Ja", "parts": ["<b>", {"a": "Ja"}]}
"""


def test_lazy_and_safe_strings_are_sent_as_text() -> None:
    create("@task\ndef mail(subject: str, parts): ...")
    shell(TEXTS)
