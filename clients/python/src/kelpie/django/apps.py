"""Hooks Kelpie into Django's start, when "kelpie.django" is in INSTALLED_APPS.

It imports the project's task modules, and adds system checks, so that `manage.py check` reports
wrong settings before the first enqueue fails. It also makes `migrate` create the outbox table.
"""

from typing import Any

from django.apps import AppConfig
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.models.signals import post_migrate

from ._discovery import check_skipped, import_tasks
from ._outbox import create_statement, outbox_of
from ._settings import check_values, config


class KelpieConfig(AppConfig):
    name = "kelpie.django"
    label = "kelpie"

    def ready(self) -> None:
        checks.register(_check, "kelpie")
        checks.register(check_skipped, "kelpie")
        post_migrate.connect(_create_outbox, sender=self)
        import_tasks()


def _create_outbox(using: str, **_: Any) -> None:
    """Create the outbox table after each `migrate`, if it is needed and missing.

    The migration alone is not enough: the settings may have changed since, and tests may skip it.
    """
    settings = config()
    if settings.outbox and using == settings.database:
        with connections[using].cursor() as cursor:
            cursor.execute(create_statement(outbox_of(settings)))


def _check(**_: Any) -> list[checks.CheckMessage]:
    try:
        check_values()
        if not (settings := config()).outbox:
            return []
        outbox_of(settings)
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="kelpie.E001")]
    connection = connections[settings.database]
    mode = connection.settings_dict["OPTIONS"].get("transaction_mode") or ""
    if connection.vendor == "sqlite" and mode.upper() not in ("IMMEDIATE", "EXCLUSIVE"):
        options = f'DATABASES["{settings.database}"]["OPTIONS"]'
        text = 'The relay of the outbox can make transactions fail with "database is locked".'
        hint = f'Set {options}["transaction_mode"] to "IMMEDIATE".'
        return [checks.Warning(text, hint, id="kelpie.W001")]
    return []
