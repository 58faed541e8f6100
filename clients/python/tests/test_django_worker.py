"""manage.py kelpie_worker: the connections of jobs, and --reload."""

import re
from pathlib import Path

import pytest
from django_project import create, manage, shell, wait_until, worker, worker_log, write

pytestmark = pytest.mark.usefixtures("project")

LOSSY = """
import asyncio
from asgiref.sync import sync_to_async
from django.contrib.auth.models import User
from django.db import connection, transaction

def lose_connection():
    connection.connection.close()

@task(queue="lossy", max_attempts=1)
def plain():
    print("users:", User.objects.count())
    lose_connection()

@task(queue="lossy", max_attempts=1)
async def on_loop():
    print("users:", await User.objects.acount())
    await sync_to_async(lose_connection)()

@task(queue="lossy", max_attempts=1)
def leaves_a_transaction():
    transaction.atomic().__enter__()
    User.objects.create_user("undone")
"""

ASYNC_MIDDLEWARE = """
@app.middleware
async def outer(job):
    await User.objects.acount()
    yield
"""


@pytest.mark.parametrize("middleware", ["", ASYNC_MIDDLEWARE], ids=["alone", "async middleware"])
def test_a_job_does_not_inherit_a_broken_connection(middleware: str) -> None:
    create(LOSSY + middleware)
    manage("migrate")
    shell(
        "from shop.tasks import *\n"
        "for t in leaves_a_transaction, plain, plain, on_loop, on_loop: t.enqueue()"
    )
    log = manage("kelpie_worker", "--burst", "--concurrency=1")
    assert log.count("users: 0") == 4, log
    assert log.count("has left a transaction open") == 1


ROWS = """
from django.contrib.auth.models import User

@task(queue="rows", many=20, many_calls=1, backoff="constant", backoff_base=0.01)
async def rows(names: list[str]):
    if "bad" in names:
        raise ValueError("a bad row")
    await User.objects.abulk_create([User(username=name) for name in names])
"""


def test_retried_rows_take_turns_and_are_stored_once() -> None:
    create(ROWS)
    manage("migrate")
    shell(
        "from shop.tasks import *\nfor name in ['bad', *'abcdefghijklmnopqrs']: rows.enqueue(name)"
    )
    count = "from django.contrib.auth.models import User\nprint('users:', User.objects.count())"
    with worker("--concurrency=20"):
        wait_until(lambda: "users: 19" in shell(count))
    assert "UNIQUE" not in worker_log()


HOOKS = """
import os
from django.contrib.auth.models import User
from django.db import connection

@task(queue="failing", max_attempts=1)
def plain():
    raise ValueError

@task(queue="failing", max_attempts=1)
async def on_loop():
    raise ValueError

@task(queue="failing", max_attempts=1)
async def crash():
    os._exit(1)

@app.on_error
def record(job, error):
    print("hook:", job.kind, User.objects.count())
    connection.connection.close()
"""


def test_a_plain_error_hook_can_use_the_orm_after_any_task() -> None:
    create(HOOKS)
    manage("migrate")
    shell("from shop.tasks import *\nfor t in plain, plain, on_loop, on_loop, crash: t.enqueue()")
    log = manage("kelpie_worker", "--burst", "--concurrency=1")
    kinds = re.findall(r"hook: shop.tasks.(\w+) 0", log)
    assert sorted(kinds) == ["crash", "on_loop", "on_loop", "plain", "plain"], log


CURSORS = """
import asyncio
from django.contrib.auth.models import Permission

has_begun, has_ended = asyncio.Event(), asyncio.Event()

@task(queue="cursors", max_attempts=1)
async def slow():
    read = 0
    async for _ in Permission.objects.aiterator(chunk_size=1):
        has_begun.set()
        await has_ended.wait()
        read += 1
    print("has read all:", read == await Permission.objects.acount() > 1)

@task(queue="cursors", max_attempts=1)
async def quick():
    await has_begun.wait()
    await Permission.objects.acount()
    asyncio.get_running_loop().call_soon(has_ended.set)
"""


def test_the_end_of_an_async_job_does_not_close_the_cursor_of_another() -> None:
    create(CURSORS)
    manage("migrate")
    shell("from shop.tasks import *\nslow.enqueue(); quick.enqueue()")
    assert "has read all: True" in manage("kelpie_worker", "--burst")


IN_A_TEST_CASE = """
from django.contrib.auth.models import User
from django.db import transaction
from django.test import TestCase
from kelpie.testing import Recorder
from shop.tasks import app, count

with transaction.atomic(), Recorder(app) as recorder:
    User.objects.create_user("ada")
    with TestCase.captureOnCommitCallbacks(execute=True):
        count.enqueue_on_commit()
    recorder.drain()
    count()
"""

COUNT = """
from django.contrib.auth.models import User

@task
def count():
    print("users:", User.objects.count())
"""


def test_a_recorder_keeps_the_transaction_of_a_test() -> None:
    create(COUNT)
    manage("migrate")
    assert shell(IN_A_TEST_CASE) == "users: 1\n" * 2


VERSION = """
import pathlib, time

@task(queue="reloads", max_attempts=1)
def version():
    print("begins %s")
    while not pathlib.Path("go").exists():
        time.sleep(0.05)
    print("ends", kelpie.current_job().attempt)
"""

ENQUEUE = "import shop.tasks; shop.tasks.version.enqueue()"


def test_a_reload_lets_jobs_end_and_outlasts_a_syntax_error() -> None:
    create(VERSION % "old")
    shell(ENQUEUE)
    with worker("--reload"):
        wait_until(lambda: "begins old" in worker_log())
        write("shop/tasks.py", "def broken(")
        wait_until(lambda: "stopping: jobs have" in worker_log())
        Path("go").touch()
        wait_until(lambda: "waiting for a change" in worker_log())
        assert re.search("ends 1.*SyntaxError", worker_log(), re.DOTALL)
        write("shop/tasks.py", "import kelpie\nfrom kelpie.django import task" + VERSION % "new")
        shell(ENQUEUE)
        wait_until(lambda: "begins new" in worker_log())


def test_a_killed_reloader_leaves_no_worker() -> None:
    create(VERSION % "old")
    with worker("--reload", exit_code=-9) as reloader:
        wait_until(lambda: "queues reloads" in worker_log())
        reloader.kill()
        wait_until(lambda: "has stopped" in worker_log())


def test_a_wrong_flag_ends_the_reloader() -> None:
    create(VERSION % "old")
    assert "concurrency 0" in manage("kelpie_worker", "--reload", "--concurrency=0", exit_code=2)


LOCALES = """
from django.contrib.auth.models import User
from django.db import connection
from django.utils import timezone, translation

def report_and_change():
    print("has", translation.get_language(), timezone.get_current_timezone_name())
    translation.activate("de")
    timezone.activate("Asia/Tokyo")

@task(queue="locales")
def plain():
    report_and_change()
    User.objects.count()
    print("counts:", sum("COUNT" in query["sql"] for query in connection.queries))

@task(queue="locales")
async def on_loop():
    report_and_change()
"""


def test_a_job_inherits_no_language_time_zone_or_log_of_queries() -> None:
    create(LOCALES, "DEBUG, LANGUAGE_CODE, TIME_ZONE = True, 'fr', 'Europe/Paris'")
    manage("migrate")
    shell("from shop.tasks import *\nfor t in plain, plain, on_loop, on_loop: t.enqueue()")
    log = manage("kelpie_worker", "--burst", "--concurrency=1")
    assert (log.count("has fr Europe/Paris"), log.count("counts: 1")) == (4, 2), log


def test_a_worker_warns_of_an_outbox_that_no_node_relays() -> None:
    hurry = "import kelpie.django._relay_watch as watch\nwatch._INTERVAL = 0.1\n"
    create(COUNT + hurry, "KELPIE = {'outbox': True}")
    manage("migrate")
    with worker("--queues=unrelayed"):
        shell("import shop.tasks; shop.tasks.count.enqueue_on_commit()")
        wait_until(lambda: "start one with --outbox" in worker_log())
    assert worker_log().count("has waited in the table kelpie_outbox") == 1


POOL = """
import multiprocessing
from django.contrib.auth.models import User

%s
lock = multiprocessing.Lock()

def square(n):
    return n * n

@task(queue="pools", max_attempts=1, timeout=60)
def squares():
    with multiprocessing.Pool(1) as pool:
        print("pool:", multiprocessing.get_start_method(), pool.map(square, [3]))
"""


@pytest.mark.parametrize("flags", [[], ["--preload"]])
@pytest.mark.parametrize("method", ["", "spawn", "fork", "forkserver"])
def test_a_pool_works_with_each_start_method(method: str, flags: list[str]) -> None:
    create(POOL % (method and f"multiprocessing.set_start_method({method!r})"))
    shell("from shop.tasks import *; squares.enqueue()")
    log = manage("kelpie_worker", "--burst", *flags)
    assert f"pool: {method or 'spawn'} [9]" in log
    assert "Traceback" not in log
