"""Reads settings from the environment. A wrong one ends the process, and the error names it."""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NoReturn

import psycopg
from django.db import OperationalError
from psycopg.conninfo import conninfo_to_dict

TRY_AGAIN = 75
WRONG_SETTING = 78  # systemd does not restart the worker after it

# A connection that fails has no error code, only these words.
REFUSED = re.compile("authentication failed|no password|does not exist|pg_hba.conf|invalid .*value")


def fail(name: str, problem: object, code: int = WRONG_SETTING) -> NoReturn:
    print(f"shop: {name}: {problem}", file=sys.stderr)
    sys.exit(code)


def required(name: str) -> str:
    return os.environ.get(name) or fail(name, "must be set")


def database() -> dict[str, Any]:
    """Return an entry for DATABASES."""
    url = required("DATABASE_URL")
    rule = "must be like postgres://user:password@host:5432/shop?sslmode=require"
    try:
        options = conninfo_to_dict(url)
    except psycopg.ProgrammingError:
        fail("DATABASE_URL", rule)  # the text of the error may have the password
    if "dbname" not in options or not re.fullmatch("[0-9,]*", str(options.get("port", ""))):
        fail("DATABASE_URL", rule)
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": options.pop("dbname"),
        "USER": options.pop("user", ""),
        "PASSWORD": options.pop("password", ""),
        "HOST": options.pop("host", ""),
        "PORT": options.pop("port", ""),
        "OPTIONS": {"connect_timeout": 10} | options,
        "CONN_MAX_AGE": 60,
        "CONN_HEALTH_CHECKS": True,
    }


@contextmanager
def database_errors() -> Iterator[None]:
    """Tell a database that refuses DATABASE_URL from one that is away."""
    try:
        yield
    except OperationalError as error:
        if getattr(error.__cause__, "sqlstate", None):  # a statement has failed, not the connection
            raise
        fail("DATABASE_URL", error, WRONG_SETTING if REFUSED.search(str(error)) else TRY_AGAIN)
