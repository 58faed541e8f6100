#!/usr/bin/env python3
"""Django's commands, with a short error if the database cannot be reached."""

import os
import sys

from django.core.management import execute_from_command_line
from django.db import connection

from shop.environment import database_errors

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
    with database_errors():
        if sys.argv[1:2] == ["kelpie_worker"] and "--help" not in sys.argv:
            # With a wrong password the worker would take jobs, and spend their attempts.
            connection.ensure_connection()
            connection.close()
        execute_from_command_line(sys.argv)
