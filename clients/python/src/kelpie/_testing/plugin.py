"""Gives pytest the fixture `kelpie_jobs`, with which a test runs its jobs on a test server.

pytest finds this module through the package's entry point, so users need not import it. A Django
project needs no further setup. Other projects override the fixture `kelpie_app`.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .._app import App
from .jobs import Jobs, project_app


@pytest.fixture
def kelpie_app() -> App:
    """The App that `kelpie_jobs` uses. Override this fixture, unless you use kelpie.django."""
    return project_app()


@pytest.fixture
def kelpie_jobs(request: pytest.FixtureRequest, kelpie_app: App) -> Iterator[Jobs]:
    """A kelpie.testing.Jobs: the app uses an empty test server, and `drain()` runs its jobs."""
    if request.config.pluginmanager.has_plugin("django"):  # Jobs reads the outbox at its start
        wanted = {"db", "transactional_db", "live_server"}.intersection(request.fixturenames)
        if wanted or request.node.get_closest_marker("django_db"):
            request.getfixturevalue("db")
    with Jobs(kelpie_app) as jobs:
        yield jobs


@pytest.fixture(autouse=True)
def _kelpie_jobs_first(request: pytest.FixtureRequest) -> None:
    """Set up `kelpie_jobs` first, so that no earlier fixture enqueues at the real nodes."""
    if "kelpie_jobs" in request.fixturenames:
        request.getfixturevalue("kelpie_jobs")
