"""Migration, outbox and connections on PostgreSQL. Only the step django runs this file."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from django_project import create, manage, shell, wait_until, worker, worker_log
from programs import PATIENCE

pytestmark = pytest.mark.usefixtures("project")


@pytest.fixture
def postgres() -> Iterator[str]:
    """The folder with the socket of a new server."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    user = "nobody" if os.getuid() == 0 else None  # PostgreSQL refuses root
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # the path of a socket must be short
        if user:
            shutil.chown(folder, user)

        def pg_ctl(*arguments: str) -> None:
            command = [str(Path(initdb).with_name("pg_ctl")), "-D", "data", "-t", str(PATIENCE)]
            subprocess.run([*command, *arguments], cwd=folder, user=user, check=True)

        pg_ctl("initdb", "-o", "--no-sync --auth=trust --username=shop --encoding=UTF8 --no-locale")
        pg_ctl("start", "-o", f"-k {folder} -c listen_addresses='' -c fsync=off")
        try:
            yield folder
        finally:
            pg_ctl("stop", "--mode=immediate")


SETTINGS = """
KELPIE = {"outbox": True}
DATABASES["default"] = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": "%s",
    "NAME": "postgres",
    "USER": "shop",
    "CONN_MAX_AGE": None,
}
"""

TASKS = """
import sys
from django.contrib.auth.models import User

if "kelpie_worker" in sys.argv:
    User.objects.exists()  # forked processes must not share this connection

@task(queue="postgres", max_attempts=1, keep_result=True)
def plain() -> int:
    return User.objects.count()

@task(queue="postgres", max_attempts=1, keep_result=True)
async def on_loop() -> int:
    return await User.objects.acount()
"""

CUT_CONNECTIONS = """
import time
from django.db import connection
from shop.tasks import on_loop, plain

OTHERS = "FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"

def count(query):
    with connection.cursor() as cursor:
        cursor.execute(query)
        return cursor.rowcount

for _ in range(3):
    for task in plain, on_loop, on_loop:
        assert task.enqueue().result() == 0
    while count("SELECT pid " + OTHERS) != 1:  # only the thread of plain tasks keeps one
        time.sleep(0.05)
    count("SELECT pg_terminate_backend(pid, 60000) " + OTHERS)

plain.enqueue_on_commit()
assert count("SELECT * FROM kelpie_outbox WHERE kind = 'shop.tasks.plain'") == 1
"""


def test_a_lost_connection_costs_no_attempt(postgres: str) -> None:
    create(TASKS, SETTINGS % postgres)
    manage("migrate")
    with worker("--concurrency=1", "--preload"):
        wait_until(lambda: "queues postgres" in worker_log())
        shell(CUT_CONNECTIONS)


LOCKS = """
import contextlib
from asgiref.sync import sync_to_async
from django.db import connection, transaction

def lock(is_atomic):
    seconds = 3600 if kelpie.current_job().attempt == 1 else 0
    with transaction.atomic() if is_atomic else contextlib.nullcontext():
        connection.cursor().execute("SELECT pg_advisory_xact_lock(1), pg_sleep(%s)", [seconds])

OPTIONS = dict(
    queue="locks", timeout=2, max_attempts=20, backoff="constant", backoff_base=0.1, retention=600
)

@task(**OPTIONS)
def plain(is_atomic: bool):
    lock(is_atomic)

@task(**OPTIONS)
async def on_loop(is_atomic: bool):
    await sync_to_async(lock)(is_atomic)
"""

TIME_OUTS = """
from shop.tasks import on_loop, plain

for task, is_atomic in (plain, True), (plain, False), (on_loop, True):
    task.options(keep_result=True).enqueue(is_atomic).result()
"""


def test_the_query_of_a_stopped_job_does_not_block_its_retry(postgres: str) -> None:
    create(LOCKS, SETTINGS % postgres)
    with worker("--concurrency=1"):
        shell(TIME_OUTS)
