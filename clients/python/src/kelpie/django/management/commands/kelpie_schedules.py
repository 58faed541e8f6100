"""The command `manage.py kelpie_schedules sync`, which a deploy runs.

It loads all tasks of the project, and stores their declared schedules in Kelpie. It is Django's
version of `python -m kelpie schedules sync`, with the same output and exit codes.
"""

from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, SystemCheckError

from ...._sync_command import DESCRIPTION, SyncError, add_sync_options, sync
from ...._worker.supervisor import BAD_SETTINGS
from ...._worker.target import Target, TargetError
from ..._settings import check_values, config


class Command(BaseCommand):
    help = DESCRIPTION

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("action", choices=["sync"])
        add("modules", metavar="MODULE", nargs="*", default=[], help="besides tasks.py of each app")
        add_sync_options(parser)

    def execute(self, *args: Any, **options: Any) -> None:
        try:
            BaseCommand.execute(self, *args, **options)
        except (ImproperlyConfigured, SystemCheckError, TargetError) as error:
            raise CommandError(str(error), returncode=BAD_SETTINGS) from None
        except SyncError as error:
            raise CommandError(str(error), returncode=error.exit_code) from None

    def handle(self, *_: Any, **options: Any) -> None:
        check_values()  # also with --skip-checks
        if not config().app.get("name"):
            raise ImproperlyConfigured('KELPIE["name"]: a sync needs a name, such as "shop"')
        # The module of the worker loads all tasks. The log level makes warnings visible.
        app = Target("kelpie.django._worker:app", tuple(options["modules"]), "warning").load()
        self.stdout.write(sync(app, options))
