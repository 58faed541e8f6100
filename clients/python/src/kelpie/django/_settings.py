"""Reads the dictionary KELPIE from a project's Django settings, and explains mistakes in it.

Most keys are arguments of `kelpie.App`. The others (`outbox`, `outbox_table`, `database`) say how
jobs join Django's transactions. A misspelt key would otherwise be ignored, and jobs would go to a
default address. So each key and type is checked, and each error names the setting to fix.
"""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from types import NoneType
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS

from .._app import App
from .._outbox import Outbox

_PATH = (str, os.PathLike, NoneType), "a path"
_DURATION = (int, float, timedelta), "seconds or a timedelta"
_TYPES: dict[str, tuple[tuple[type, ...], str]] = {
    "api": ((str, list, tuple, NoneType), "a URL or a list of URLs"),
    "token": ((str, NoneType), "a string"),
    "name": ((str, NoneType), "a string"),
    "ca_file": _PATH,
    "cert_file": _PATH,
    "key_file": _PATH,
    "request_timeout": _DURATION,
    "retry_for": _DURATION,
    "proxy": ((str, bool), "a URL, True or False"),
    "headers": ((Mapping, NoneType), "a dict"),
    "outbox": ((bool,), "True or False"),
    "outbox_table": ((str,), "a string"),
    "database": ((str,), "a key of DATABASES"),
}


@dataclass(frozen=True, repr=False)
class Config:
    app: dict[str, Any]  # the arguments of App
    outbox: bool
    outbox_table: str
    database: str


def config() -> Config:
    """Return the present settings. Raise ImproperlyConfigured for wrong keys and types."""
    given = getattr(settings, "KELPIE", {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"KELPIE: must be a dict, not {type(given).__name__}")
    if faults := [fault for key, value in given.items() if (fault := _fault(key, value))]:
        raise ImproperlyConfigured("; ".join(faults))
    app = dict(given)
    return Config(
        app,
        app.pop("outbox", False),
        app.pop("outbox_table", "kelpie_outbox"),
        app.pop("database", DEFAULT_DB_ALIAS),
    )


def _fault(key: Any, value: Any) -> str | None:
    """Describe what is wrong with one setting, if anything, without quoting a possible secret."""
    if key not in _TYPES:
        close = difflib.get_close_matches(str(key).lower(), _TYPES, 1)
        hint = f'did you mean "{close[0]}"?' if close else f"the keys are {', '.join(_TYPES)}"
        return f'KELPIE["{key}"]: there is no such setting; {hint}'
    types, rule = _TYPES[key]
    items = value if isinstance(value, list | tuple) else ()
    if not isinstance(value, types) or not all(isinstance(item, str) for item in items):
        return f'KELPIE["{key}"]: must be {rule}, not {type(value).__name__}'
    if key == "database" and value not in settings.DATABASES:
        return f'KELPIE["database"]: DATABASES has no {value!r}'
    if key == "outbox_table":
        try:
            Outbox("sqlite", table=str(value))
        except ValueError as error:
            return f'KELPIE["outbox_table"]: {error}'
    return None


def check_values() -> None:
    """Raise ImproperlyConfigured for any wrong setting. It calls no node."""
    arguments = config().app
    try:
        App(**arguments)._client.transport.nodes  # noqa: B018 - it checks addresses and files
    except ValueError as error:
        raise ImproperlyConfigured(_with_setting(str(error), arguments)) from None


def _with_setting(error: str, arguments: Mapping[str, Any]) -> str:
    """Rewrite an error of App so that it names the Django setting or variable to fix.

    Such an error begins with the name of the App's argument, as in "token: ...".
    """
    key, rest = re.findall(r"(\w*)(.*)", error, re.DOTALL)[0]
    variable = {"api": "KELPIE_API", "token": "KELPIE_TOKEN", "ca_file": "KELPIE_CA"}.get(key)
    if variable and not arguments.get(key):
        return f"{variable}{rest}"
    return f'KELPIE["{key}"]{rest}' if key in _TYPES else f'KELPIE["api"]: {error}'
