"""Runs the code and the commands of docs/guides/django.md as they stand."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from django_project import create, manage, shell, wait_until, worker, worker_log, write
from programs import python

PAGE = (Path(__file__).parents[3] / "docs" / "guides/django.md").read_text()

SETTINGS = """
INSTALLED_APPS.remove("kelpie.django")
INSTALLED_APPS += ["django.contrib.sessions"]
ROOT_URLCONF = "config.urls"
ALLOWED_HOSTS = ["testserver"]
"""

URLS = """
from django.urls import path
from shop.views import signup

urlpatterns = [path("signup", signup)]
"""

SIGN_UP = """
from django.db import transaction
from django.test import Client

def post(name):
    return Client().post("/signup", {"name": name, "email": name + "@example.org"})

with transaction.atomic():
    post("undone")
    transaction.set_rollback(True)
assert post("ada").status_code == 201
"""


@pytest.fixture(autouse=True)
def _site(project: Path) -> None:
    create(settings=SETTINGS)
    write("shop/tasks.py", "")
    write("config/urls.py", URLS)
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", PAGE, re.DOTALL):
        with open(name, "a") as file:
            file.write(code)


def test_the_commands(binary: str, monkeypatch: pytest.MonkeyPatch) -> None:
    block = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)[0].replace("$PWD", os.getcwd())
    migrate, dev, sync, work = (shlex.split(line, comments=True) for line in block.splitlines())
    manage(*migrate[2:])
    command = [binary, *dev[1:], "--json", "--stop-on-eof", "--http", "127.0.0.1:0"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        assert node.stdout
        monkeypatch.setenv("KELPIE_API", json.loads(node.stdout.readline())["api"])
        assert re.search(r"added.*shop\.tasks\.cleanup", manage(*sync[2:]))
        shell(SIGN_UP + "from shop.tasks import cleanup; cleanup()")
        monkeypatch.setenv("PYTHONUNBUFFERED", "1")
        with worker(*work[3:]):
            wait_until(lambda: "To: ada" in worker_log())
    assert re.findall(r"To: (\w+)", worker_log()) == ["ada"]


@pytest.mark.usefixtures("binary")
def test_the_test() -> None:
    assert "1 passed" in python("-m", "pytest", "--ds=config.settings", "test_signup.py")
