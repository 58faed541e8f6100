"""The wheel in an empty environment, and an install from git. make test-clients prepares them."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from programs import python, worker
from test_examples import README, extract

PACKAGE = Path(__file__).parents[1]
MAIN_README = PACKAGE.parents[1] / "README.md"
EMPTY = os.environ.get("KELPIE_TEST_PYTHON", "")
MYPY = ["-m", "mypy", "--strict", "--python-executable", EMPTY]

pytestmark = pytest.mark.skipif(not EMPTY, reason="KELPIE_TEST_PYTHON is not set")


@pytest.fixture(autouse=True)
def _no_other_kelpie(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)


def test_a_wrong_argument_fails_mypy(project: Path) -> None:
    extract(README, project)
    (project / "wrong.py").write_text(
        "from jobs import count_words\n"
        "count_words.enqueue(3)\n"
        "count_words.options(delay=1).enqueue(txt='a')\n"
    )
    errors = re.findall(r"^(\S+): error: .*\[(.+)\]$", python(*MYPY, ".", exit_code=1), re.M)
    assert errors == [("wrong.py:2", "arg-type"), ("wrong.py:3", "call-arg")]


RUN_EACH_TASK = """
import inspect, jobs, kelpie

for task in vars(jobs).values():
    if isinstance(task, kelpie.Task):
        parameters = inspect.signature(task).parameters.values()
        arguments = {p.name: p.annotation() for p in parameters}
        task.options(keep_result=True).enqueue(**arguments).result(timeout=100)
        print("completed")
"""


@pytest.mark.parametrize("block", re.findall(r"```python\n(.*?)```", MAIN_README.read_text(), re.S))
def test_the_worker_of_the_main_readme(block: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert len(block.splitlines()) <= 10
    Path("jobs.py").write_text(block)
    python(*MYPY, "jobs.py")
    monkeypatch.setattr(sys, "executable", EMPTY)
    with worker("jobs:app"):
        assert "completed\n" in python("-c", RUN_EACH_TASK)


def test_the_readme_runs_after_an_install_from_git(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository, site = project / "repository", project / "site"
    shutil.copytree(PACKAGE, repository / "clients/python")
    git = ["git", "-C", str(repository), "-c", "user.name=test", "-c", "user.email=a@example.org"]
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    for command in "init --quiet", "add .", "commit --quiet --message test":
        subprocess.run([*git, *command.split()], check=True)
    url = f"kelpie-jobs @ git+{repository.as_uri()}#subdirectory=clients/python"
    python("-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", str(site), url)

    monkeypatch.setattr(sys, "executable", EMPTY)
    monkeypatch.setenv("PYTHONPATH", str(site))
    assert python("-c", "import kelpie; print(kelpie.__file__)").startswith(str(site))
    extract(README, project)
    with worker("jobs:app"):
        assert python("main.py") == "3\n"
