"""Creates the outbox table, unless it exists. A rollback keeps the table, as it may hold jobs."""

from typing import Any

from django.db.migrations import migration
from django.db.migrations.operations.base import Operation

from .._outbox import create_statement, is_supported, outbox_of
from .._settings import config


class CreateOutbox(Operation):
    """A custom operation, because the SQL depends on the database and on the settings."""

    def state_forwards(self, *_: Any, **__: Any) -> None:
        pass

    def database_forwards(self, app_label: str, schema_editor: Any, *_: Any, **__: Any) -> None:
        settings, connection = config(), schema_editor.connection
        if connection.alias == settings.database and is_supported(connection.vendor):
            schema_editor.execute(create_statement(outbox_of(settings)), params=None)

    def database_backwards(self, *_: Any, **__: Any) -> None:
        pass

    def describe(self) -> str:
        return "Create the outbox table of Kelpie"


class Migration(migration.Migration):
    operations = [CreateOutbox()]  # type: ignore[no-untyped-call]  # noqa: RUF012
