"""The command `python -m kelpie worker`."""

from __future__ import annotations

import argparse
import inspect
import os
import re
import sys
from collections.abc import Sequence

from ._worker.supervisor import BAD_SETTINGS, Worker
from ._worker.target import TargetError

_NUMBERS = (
    ("concurrency", int, "N", "jobs at a time in each process"),
    ("processes", int, "N", "processes that run handlers"),
    ("grace", float, "SECONDS", "how long handlers may run after SIGTERM or SIGINT"),
    ("lease", float, "SECONDS", "how long a silent worker keeps its jobs"),
    ("heartbeat", float, "SECONDS", "time between heartbeats"),
    ("stuck-after", float, "SECONDS", "how long a handler may ignore its stop"),
)


def _size(text: str) -> int:
    if not (size := re.fullmatch(r"(\d+(?:\.\d+)?)([KMG])(?:I?B)?|(\d+)", text.upper())):
        raise argparse.ArgumentTypeError(f"{text}: must be a size such as 500M or 2G")
    return int(size[3] or float(size[1]) * 1024 ** ("KMG".index(size[2]) + 1))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m kelpie")
    worker = parser.add_subparsers(required=True, metavar="COMMAND").add_parser(
        "worker",
        help="run the tasks of an app",
        description="Run the tasks of an app until SIGTERM or SIGINT.",
        epilog="KELPIE_API, KELPIE_TOKEN and KELPIE_CA say how to reach the nodes.",
    )
    add, defaults = worker.add_argument, inspect.signature(Worker).parameters
    add("app", metavar="MODULE:APP", help="such as shop.jobs:app")
    add("modules", metavar="MODULE", nargs="*", default=[], help="further modules with tasks")
    add(
        "--queues",
        type=lambda text: text.split(","),
        metavar="A,B",
        help="default: the queues of all tasks",
    )
    for flag, convert, metavar, text in _NUMBERS:
        default = defaults[flag.replace("-", "_")].default
        text += " (default %(default)s)"
        add(f"--{flag}", type=convert, metavar=metavar, default=default, help=text)
    add("--max-jobs-per-process", type=int, metavar="N", help="replace a process after N jobs")
    add(
        "--max-memory",
        type=_size,
        metavar="SIZE",
        help="replace a process that has more memory after a job, such as 500M",
    )
    add("--preload", action="store_true", help="load the app once, and fork the processes")
    add("--no-ahead", dest="ahead", action="store_false", help="lease jobs only for free slots")
    add("--burst", action="store_true", help="exit when no job waits")
    add("--name", help="the name that operators see (default HOST:PID)")
    add("--health", metavar="HOST:PORT", help="serve /livez and /readyz (or set KELPIE_HEALTH)")
    add("--log-level", choices=["debug", "info", "warning", "error"], default="info")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    settings = vars(_parser().parse_args(arguments))
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    try:
        worker = Worker(**settings)
    except ValueError as error:
        print(f"kelpie: {error}", file=sys.stderr)
        return 2
    try:
        return worker.run()
    except TargetError as error:
        print(f"kelpie: {error}", file=sys.stderr)
        return BAD_SETTINGS


if __name__ == "__main__":
    sys.exit(main())
