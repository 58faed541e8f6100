"""Turns a command line into a running Worker, and its errors into exit codes.

`python -m kelpie worker` and Django's `manage.py kelpie_worker` both use this module, so they have
the same flags. The defaults of the numeric flags are read from the signature of Worker.
"""

from __future__ import annotations

import argparse
import inspect
import re
from collections.abc import Callable
from typing import Any

from .log_queue import write_last_words
from .supervisor import BAD_SETTINGS, Worker
from .target import TargetError

# Each row is a flag, its type, the placeholder for its value, and its help text.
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


def add_worker_options(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of Worker, except the app."""
    add, defaults = parser.add_argument, inspect.signature(Worker).parameters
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
    add("--name", help="the name that operators see (default HOST:PID:NUMBER)")
    add("--health", metavar="HOST:PORT", help="serve /livez and /readyz (or set KELPIE_HEALTH)")
    add("--log-level", choices=["debug", "info", "warning", "error"], default="info")


def run_worker(options: dict[str, Any], before: Callable[[Worker], object] | None = None) -> int:
    """Run a Worker with these arguments, and return the exit code."""
    try:
        worker = Worker(**options)
    except ValueError as error:
        write_last_words(f"kelpie: {error}")
        return 2
    if before:
        before(worker)
    try:
        return worker.run()
    except TargetError as error:
        write_last_words(f"kelpie: {error}")
        return BAD_SETTINGS
