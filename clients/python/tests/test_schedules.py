"""Schedules that are declared with the code. The conformance suite tests deploys."""

import json
import re
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from django_project import create, manage
from programs import PATIENCE, python
from test_examples import extract

import kelpie


def test_a_sync_sends_the_options_of_task_and_schedule(node: str) -> None:
    app = kelpie.App(node, token="", name="options", request_timeout=PATIENCE)

    @app.task("options.clean", cron="30 2 * * *", zone="Europe/Berlin", overlap="skip", priority=7)
    def clean() -> None: ...

    @app.task(queue="reports", meta={"team": "sales"})
    def report(region: str) -> None: ...

    app.schedule("options.eu", report.request("eu"), every=86400, missed="all")
    app.schedule("options.low", clean.options(priority=1), cron="@yearly")
    assert app.sync_schedules(revision=1).added == ["options.clean", "options.eu", "options.low"]
    meta = {"team": "sales", "kelpie.task": "test_schedules.report"}
    wanted: dict[str, dict[str, object]] = {
        "clean": {"cron": "30 2 * * *", "zone": "Europe/Berlin", "overlap": "skip", "priority": 7},
        "eu": {"cron": "@every 86400s", "payload": {"region": "eu"}, "meta": meta},
        "low": {"kind": "options.clean", "zone": "UTC", "priority": 1, "app": "options"},
    }
    for name, want in wanted.items():
        stored = app.request("GET", f"/v1/schedules/options.{name}")
        assert {key: stored[key] for key in want} == want
    assert "cron" not in json.loads(clean.request().body)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"zone": "UTC"}, "needs either cron or every"),
        ({"cron": "@daily", "every": timedelta(1)}, "needs either cron or every"),
        ({"every": "60"}, "every='60': must be"),
        ({"every": 1.5}, "every=1.5: must be whole"),
        ({"every": float("nan")}, "every=nan: must be whole"),
        ({"every": float("inf")}, "every=inf: must be whole"),
        ({"every": timedelta(0)}, "above 0"),
        ({"every": timedelta(seconds=1.5)}, "whole seconds"),
        ({"cron": timedelta(1)}, "use every"),
    ],
)
def test_wrong_times_fail_at_the_task(app: kelpie.App, options: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=f"schedule clean: .*{message}"):
        app.task("clean", **options)(lambda: None)


def test_other_mistakes_name_their_cause(app: kelpie.App) -> None:
    @app.task
    def report(region: str) -> None: ...

    with pytest.raises(TypeError, match=r"region.*task\.request"):
        app.schedule("eu", report, cron="@daily")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="unknown option 'queue'"):
        app.schedule("eu", report.request("eu"), cron="@daily", queue="a")  # type: ignore[call-arg]
    for _ in range(2):
        app.schedule("eu", report.request("eu"), cron="@daily")
    with pytest.raises(ValueError, match="another schedule has this name"):
        app.schedule("eu", report.request("us"), cron="@daily")
    with pytest.raises(ValueError, match=r"App\(name="):
        app.sync_schedules(revision=1)


def test_the_example_of_the_guide(project: Path) -> None:
    page = Path(__file__).parents[3] / "docs" / "guides/schedule-sync.md"
    extract(page, project)
    command = re.findall(r"^python (-m kelpie schedules .*)", page.read_text(), re.MULTILINE)[0]
    assert python(*command.split()).startswith("added clean_up\nadded report-eu\n")


JOBS = """
import kelpie
app = kelpie.App(name="command", request_timeout=120)
empty = kelpie.App(name="command")
nameless = kelpie.App()
nameless.task("k")(lambda: None)

@app.task("command.a", cron="@yearly")
def a(later: "Later | None" = None): ...

import enum
class Later(enum.Enum):
    ONE = 1
"""


def test_the_command_says_what_it_has_done(project: Path) -> None:
    (project / "jobs.py").write_text(JOBS)
    (project / "more.py").write_text("from jobs import *\napp.schedule('b', a, cron='@yearly')")

    def sync(arguments: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "kelpie", "schedules", "sync", *arguments.split()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (done.returncode, "Traceback" in done.stderr) == (code, False), done.stderr
        return done

    first = sync("jobs:app more --revision 1").stdout
    assert first == "added b\nadded command.a\napp command is at revision 1\n"
    assert "removed b\n" in sync("jobs:app --revision 9 --dry-run").stdout
    assert json.loads(sync("jobs:app --revision 2 --json").stdout)["removed"] == ["b"]
    assert "revision 2 is in force" in sync("jobs:app more --revision 1").stderr
    assert "use a higher revision" in sync("jobs:app more --revision 2", 1).stderr
    assert "added b\n" in sync("jobs:app more --revision 1 --force").stdout
    assert "App(name=" in sync("jobs:nameless --revision 3", 78).stderr
    assert "has no tasks" in sync("jobs:empty --revision 3", 78).stderr
    assert "no module typo" in sync("jobs:app typo --revision 3", 78).stderr


@pytest.mark.usefixtures("project")
def test_django_syncs_the_tasks_of_its_apps() -> None:
    tasks, sync = "@task(cron='@yearly')\ndef cleanup(): ...", ("kelpie_schedules", "sync")
    create(tasks)
    assert 'KELPIE["name"]' in manage(*sync, "--revision", "2", exit_code=78)
    create(tasks, "KELPIE = {'name': 'site', 'request_timeout': 120}")
    assert "added shop.tasks.cleanup\n" in manage(*sync, "--revision", "2")
    assert "revision 2 is in force" in manage(*sync, "--revision", "1")
    assert "must rise" in manage(*sync, "--revision", "latest", exit_code=1)
