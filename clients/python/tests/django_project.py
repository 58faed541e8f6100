"""Writes and runs small Django projects for tests."""

import contextlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from programs import PATIENCE, python

MANAGE = """
import os, sys
from django.core.management import execute_from_command_line

if __name__ == "__main__":
    os.environ["DJANGO_SETTINGS_MODULE"] = "config.settings"
    execute_from_command_line(sys.argv)
"""

SETTINGS = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "kelpie.django", "shop"]
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": "db.sqlite3",
        "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 60},
    }
}
"""


def write(name: str, text: str) -> None:
    """Replace the file in one step, since a reloader may read it."""
    file, draft = Path(name), Path("draft")
    file.parent.mkdir(exist_ok=True)
    draft.write_text(text)
    draft.replace(file)


def create(tasks: str = "", settings: str = "") -> None:
    """Write a project with the app `shop` into the working directory."""
    write("manage.py", MANAGE)
    write("config/settings.py", SETTINGS + settings)
    write("shop/__init__.py", "")
    write("shop/tasks.py", "import kelpie.django\nfrom kelpie.django import app, task\n" + tasks)


def manage(*arguments: str, exit_code: int = 0) -> str:
    return python("manage.py", *arguments, exit_code=exit_code)


def shell(code: str, exit_code: int = 0) -> str:
    setup = "import os, django; os.environ['DJANGO_SETTINGS_MODULE'] = 'config.settings'\n"
    return python("-c", f"{setup}django.setup()\n{code}", exit_code=exit_code)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, worker_log()
        time.sleep(0.05)


def worker_log() -> str:
    return Path("worker.log").read_text()


@contextlib.contextmanager
def worker(*arguments: str, exit_code: int = 0) -> Iterator["subprocess.Popen[bytes]"]:
    command = [sys.executable, "manage.py", "kelpie_worker", *arguments]
    with (
        open("worker.log", "w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
            process.terminate()
            assert process.wait(PATIENCE) == exit_code, worker_log()
        finally:
            process.kill()
            print(worker_log())
