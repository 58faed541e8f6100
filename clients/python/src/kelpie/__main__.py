"""The entry point of `python -m kelpie`, which has two commands.

`worker` runs the tasks of an app. `schedules sync` stores the app's declared schedules in Kelpie,
usually as a step of a deploy. Both commands import the user's app by its name, so the current
directory is added to the import path first.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence

from ._sync_command import add_schedules_command, run_sync
from ._worker.command import add_worker_options, run_worker


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m kelpie")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    add_schedules_command(commands.add_parser("schedules", help="sync the schedules of an app"))
    worker = commands.add_parser(
        "worker",
        help="run the tasks of an app",
        description="Run the tasks of an app until SIGTERM or SIGINT.",
        epilog="KELPIE_API, KELPIE_TOKEN and KELPIE_CA say how to reach the nodes.",
    )
    worker.add_argument("app", metavar="MODULE:APP", help="such as shop.jobs:app")
    add_worker_options(worker)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    settings = vars(_parser().parse_args(arguments))
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    return run_sync(settings) if "revision" in settings else run_worker(settings)


if __name__ == "__main__":
    sys.exit(main())
