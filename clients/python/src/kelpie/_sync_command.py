"""The command with which a deploy stores an app's declared schedules in Kelpie.

`python -m kelpie schedules sync` and Django's `manage.py kelpie_schedules sync` share the options,
the output and the exit codes that are defined here. The sync itself is in _schedules.py.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
from collections.abc import Mapping
from typing import Any

from ._app import App
from ._errors import KelpieError
from ._worker.supervisor import BAD_SETTINGS, FAILED
from ._worker.target import Target, TargetError

DESCRIPTION = "Set the schedules that the code declares, and remove the other ones of the app."


class SyncError(Exception):
    """A failure that the command prints as one message, without a traceback."""

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


def add_sync_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--revision", required=True, metavar="N", help="rises with each deploy, such as 42 or v1.9")
    add("--dry-run", action="store_true", help="only say what would change")
    add("--force", action="store_true", help="apply it also if the revision is not higher")
    add("--json", action="store_true", help="print a JSON object")


def add_schedules_command(parser: argparse.ArgumentParser) -> None:
    command = parser.add_subparsers(required=True, metavar="COMMAND").add_parser(
        "sync",
        help="put the schedules of the code in force",
        description=DESCRIPTION,
        epilog="KELPIE_API, KELPIE_TOKEN and KELPIE_CA say how to reach the nodes.",
    )
    add = command.add_argument
    add("app", metavar="MODULE:APP", help="such as shop.jobs:app")
    add("modules", metavar="MODULE", nargs="*", default=[], help="further modules with schedules")
    add_sync_options(command)


def sync(app: App, options: Mapping[str, Any]) -> str:
    """Sync the schedules, and return the output of the command. Warnings go to the log."""
    dry_run, force = options["dry_run"], options["force"]
    try:
        done = app.sync_schedules(revision=options["revision"], dry_run=dry_run, force=force)
    except ValueError as error:
        raise SyncError(str(error), BAD_SETTINGS) from None
    except KelpieError as error:
        raise SyncError(str(error), FAILED) from None
    if options["json"]:
        return json.dumps(dataclasses.asdict(done))
    groups = ("added", "changed", "removed", "unchanged", "paused")
    lines = [f"{group} {name}" for group in groups for name in getattr(done, group)]
    verb = "stays" if done.outdated else "would be" if dry_run else "is"
    return "\n".join([*lines, f"app {done.app} {verb} at revision {done.revision}"])


def run_sync(options: Mapping[str, Any]) -> int:
    """Run the command of `python -m kelpie`, and return its exit code."""
    try:
        app = Target(options["app"], tuple(options["modules"]), None).load()
        if not app._handlers and not app._schedules:  # the sync would remove all schedules
            raise TargetError(f"{options['app']} has no tasks: name their modules after it")
        print(sync(app, options))
    except (TargetError, SyncError) as error:
        print(f"kelpie: {error}", file=sys.stderr)
        return error.exit_code if isinstance(error, SyncError) else BAD_SETTINGS
    return 0
