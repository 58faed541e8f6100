"""The backend for django.tasks. It needs Django 6, so only the step django runs this file."""

import re

import pytest
from django_project import create, manage, shell, worker, worker_log, write
from programs import python

pytestmark = pytest.mark.usefixtures("project")

SETTINGS = """
TASKS = {
    "default": {
        "BACKEND": "kelpie.django.Backend",
        "QUEUES": ["default", "other"],
        "OPTIONS": {"max_attempts": 2, "backoff_base": 0.01},
    },
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
"""

TASKS = """
import json
from django.contrib.auth.models import User
from django.dispatch import receiver
from django.tasks import signals, task

@task
def add(a, /, *more, times=1):
    return (a + sum(more)) * times

@task(takes_context=True)
async def second_try(context):
    if context.attempt == 1:
        raise ValueError("not yet")
    return context.task_result.id, await User.objects.acount()

@task
def broken():
    json.loads("{")

@task
def no_json():
    return object()

@task
def exits():
    raise SystemExit("enough")

@task
def too_large():
    return "x" * 100_000

@task(backend="immediate")
def elsewhere(word):
    print("said", word)

@receiver([signals.task_enqueued, signals.task_started, signals.task_finished])
def report(task_result, **_):
    print(f"signal {task_result.task.name} {task_result.status}\\n", end="")
    if task_result.is_finished:
        raise RuntimeError("a receiver must not fail the job")
"""

HEAD = """
import datetime, json, time, pytest
from django.db import transaction
from django.tasks import default_task_backend
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
from django.utils import timezone
from shop.tasks import *

def finished(result):
    while not result.is_finished:
        time.sleep(0.05)
        result.refresh()
    return result
"""

RESULTS = """
result = finished(add.using(queue_name="other").enqueue(1, 2, 3, times=2))
assert (result.return_value, result.attempts, result.errors) == (12, 1, [])
assert result.enqueued_at <= result.started_at <= result.finished_at
read = add.get_result(result.id)
assert (read.args, read.kwargs, read.task.queue_name) == ([1, 2, 3], {"times": 2}, "other")
pytest.raises(TaskResultMismatch, broken.get_result, result.id)

result = finished(second_try.enqueue())
assert (result.return_value, result.attempts) == ([result.id, 0], 2)
assert [error.exception_class for error in result.errors] == [ValueError]

result = finished(broken.enqueue())
assert (result.status, result.attempts) == ("FAILED", 2)
assert result.errors[1].exception_class is json.JSONDecodeError
assert result.errors[1].traceback.endswith("(char 1)\\n")
assert "in broken" in result.errors[1].traceback

result = finished(no_json.enqueue())
assert (result.attempts, result.errors[0].exception_class) == (1, TypeError)
assert finished(too_large.enqueue()).status == "FAILED"
assert finished(exits.enqueue()).errors[0].exception_class is SystemExit

result = add.using(run_after=timezone.now() + datetime.timedelta(hours=1)).enqueue(1)
result.refresh()
assert (result.status, result.attempts, result.started_at) == ("READY", 0, None)
app.job(*result.id.split(":")).cancel()
assert finished(result).errors[0].exception_class is kelpie.JobCancelled

foreign = app.enqueue("os.getpid", queue="foreign", delay=3600).id
for id in "", "default", "default:none", "..:x", "a/b:c", "default:\\0", "foreign:" + foreign:
    pytest.raises(TaskResultDoesNotExist, default_task_backend.get_result, id)
"""


def test_results_and_signals() -> None:
    create(TASKS, SETTINGS)
    manage("migrate")
    with worker():
        assert "signal add READY" in shell(HEAD + RESULTS)
    assert re.findall(r"^signal (.*)", worker_log(), re.MULTILINE) == [
        *("add RUNNING", "add SUCCESSFUL"),
        *("second_try RUNNING", "second_try RUNNING", "second_try SUCCESSFUL"),
        *("broken RUNNING", "broken RUNNING", "broken FAILED"),
        *("no_json RUNNING", "no_json FAILED"),
        *("too_large RUNNING", "too_large FAILED"),
        *("exits RUNNING", "exits RUNNING", "exits FAILED"),
    ]


SLOW = """
import time

@task
def slow():
    time.sleep(3600)
"""


def test_the_error_of_a_time_out() -> None:
    create(TASKS + SLOW, SETTINGS + "TASKS['default']['OPTIONS']['timeout'] = 1")
    with worker("--concurrency=1"):
        shell(HEAD + "assert finished(slow.enqueue()).errors[0].exception_class is kelpie.TimedOut")


PRIORITIES = """
for priority in -100, -1, 0, 1, 100:
    elsewhere.using(backend="default", priority=priority).enqueue(priority)
"""


def test_priorities_also_for_a_task_of_another_backend() -> None:
    create(TASKS, SETTINGS)
    shell(HEAD + PRIORITIES)
    log = manage("kelpie_worker", "--burst", "--concurrency=1")
    assert re.findall(r"said (\S+)", log) == ["100", "1", "0", "-1", "-100"]


IN_THE_OUTBOX = """
with transaction.atomic():
    undone = add.enqueue(1)
    transaction.set_rollback(True)
pytest.raises(TaskResultDoesNotExist, undone.refresh)
waiting = add.get_result(add.enqueue(2).id)
assert (waiting.status, waiting.args) == ("READY", [2])
"""


def test_with_an_outbox_a_task_belongs_to_its_transaction() -> None:
    create(TASKS, SETTINGS + "KELPIE = {'outbox': True}")
    manage("migrate")
    shell(HEAD + IN_THE_OUTBOX)


def test_the_checks_name_the_wrong_setting() -> None:
    create(settings=SETTINGS + "TASKS['default'] |= {'QUEUES': ['a b'], 'OPTIONS': {'tries': 1}}")
    log = manage("kelpie_worker", exit_code=78)
    assert """TASKS["default"]: OPTIONS: unknown option 'tries'""" in log
    assert """TASKS["default"]: QUEUES: queue 'a b'""" in log
    create(settings=SETTINGS + "TASKS['default']['OPTIONS'] = {'max_attempts': '2'}")
    assert "OPTIONS: max_attempts='2': must be" in manage("kelpie_worker", exit_code=78)
    # Django checks the backends only if an app imports django.tasks.
    write("shop/models.py", "import django.tasks")
    write("config/settings.py", SETTINGS + "INSTALLED_APPS = ['shop']")
    assert 'needs "kelpie.django" in INSTALLED_APPS' in manage("check", exit_code=1)


def test_the_checks_warn_of_equal_priorities_and_of_any_queue() -> None:
    tasks = TASKS + "".join(f"@task(priority={n})\ndef p{n}(): ...\n" for n in (1, 26))
    create(tasks, SETTINGS)
    assert "no issues" in manage("check")
    create(
        tasks + "@task(priority=20)\ndef p20(): ...", SETTINGS + "TASKS['default']['QUEUES'] = []"
    )
    log = manage("check")
    assert "the priorities [1, 20] count as equal" in log
    assert "an empty QUEUES allows any queue" in log


WITH_THE_FIXTURE = """
from django.utils import timezone
from shop.tasks import add

def test_add(db, kelpie_jobs):
    result = add.enqueue(1, 2)
    enqueued_at = result.enqueued_at
    assert abs(timezone.now() - enqueued_at).total_seconds() < 120
    assert add.get_result(result.id) == result
    kelpie_jobs.drain()
    result.refresh()
    assert result.enqueued_at == enqueued_at <= result.started_at
    assert result.return_value == 3
"""


@pytest.mark.usefixtures("binary")
@pytest.mark.parametrize("has_outbox", [True, False])
def test_the_fixture_runs_these_tasks(has_outbox: bool) -> None:
    create(TASKS, f"{SETTINGS}KELPIE = {{'outbox': {has_outbox}}}")
    write("test_add.py", WITH_THE_FIXTURE)
    assert "1 passed" in python("-m", "pytest", "--ds=config.settings", "test_add.py")
