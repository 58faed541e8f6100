"""The command `python -m kelpie worker`."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence

from ._worker.command import add_worker_options, run_worker


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m kelpie")
    worker = parser.add_subparsers(required=True, metavar="COMMAND").add_parser(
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
    return run_worker(settings)


if __name__ == "__main__":
    sys.exit(main())
