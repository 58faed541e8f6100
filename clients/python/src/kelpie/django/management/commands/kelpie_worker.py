"""The command `manage.py kelpie_worker`, which runs the jobs of a Django project.

It starts the same Worker as `python -m kelpie worker`, with the same flags. But it finds the app,
the tasks and the queues by itself, and it adds --reload for development. Wrong settings end it with
the exit code 78 instead of a traceback.
"""

import inspect
import sys
from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, SystemCheckError

from ...._worker.command import add_worker_options, run_worker
from ...._worker.supervisor import BAD_SETTINGS, Worker
from ...._worker.target import Target, TargetError
from ... import _relay_watch, _reload
from ..._settings import check_values


class Command(BaseCommand):
    help = "Runs the tasks of this project until SIGTERM or SIGINT."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add_worker_options(parser)
        parser.add_argument("--reload", action="store_true", help="restart when the code changes")

    def execute(self, *args: Any, **options: Any) -> None:
        try:
            BaseCommand.execute(self, *args, **options)
        except (ImproperlyConfigured, SystemCheckError, TargetError) as error:
            raise CommandError(str(error), returncode=BAD_SETTINGS) from None

    def handle(self, *_: Any, **options: Any) -> None:
        check_values()  # also with --skip-checks
        has_reloader = _reload.has_reloader()
        if options["reload"] and not has_reloader:
            code = _reload.run_with_reloader()
        else:
            before = _reload.stop_with_reloader if has_reloader else None
            arguments = _arguments(options)
            _relay_watch.start()
            code = run_worker(arguments, before)
        if code:
            sys.exit(code)


def _arguments(options: dict[str, Any]) -> dict[str, Any]:
    """Load the tasks, and return the arguments of Worker."""
    target = Target("kelpie.django._worker:app", tuple(options["modules"]), None)
    if not (handlers := target.load()._handlers.values()):
        raise ImproperlyConfigured("there are no tasks: declare them in tasks.py of an app")
    from ..._worker import more_queues

    queues = options["queues"] or sorted({handler.queue for handler in handlers} | more_queues)
    names = options.keys() & inspect.signature(Worker).parameters
    return {name: options[name] for name in names} | {"app": target.app, "queues": queues}
