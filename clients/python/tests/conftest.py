import itertools
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from programs import PATIENCE

import kelpie
from kelpie.testing import Jobs


@pytest.fixture
def app() -> kelpie.App:
    return kelpie.App()


@pytest.fixture(scope="session")
def dev() -> Iterator[list[str]]:
    """The addresses of the API and the Redis of a `kelpie dev`."""
    binary = os.environ.get("KELPIE_TEST_BINARY")
    if not binary:
        pytest.skip("KELPIE_TEST_BINARY names no built kelpie")
    command = [binary, "dev", "--http", "127.0.0.1:0", "--log-level", "error"]
    environment = {k: v for k, v in os.environ.items() if not k.startswith("KELPIE_")}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as dev:
        try:
            assert dev.stdout
            found = (re.search(r"(http|redis)://[\d.:]+", line) for line in dev.stdout)
            addresses = [address[0] for address in itertools.islice(filter(None, found), 2)]
            # It prints them before it listens.
            kelpie.App(addresses[0], token="", retry_for=PATIENCE).request("GET", "/v1/queues")
            yield addresses
        finally:
            dev.terminate()


@pytest.fixture(scope="session")
def node(dev: list[str]) -> str:
    return dev[0]


@pytest.fixture
def project(node: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty working directory, whose programs reach the node."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KELPIE_API", node)
    monkeypatch.delenv("KELPIE_TOKEN", raising=False)
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)  # it lets processes mix their lines
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    return tmp_path


@pytest.fixture
def binary(monkeypatch: pytest.MonkeyPatch) -> str:
    """The program kelpie, where kelpie.testing finds it."""
    if not (path := os.environ.get("KELPIE_TEST_BINARY")):
        pytest.skip("KELPIE_TEST_BINARY names no built kelpie")
    monkeypatch.setenv("KELPIE_BINARY", path)
    return path


@pytest.fixture
def jobs(app: kelpie.App, binary: str) -> Iterator[Jobs]:
    with Jobs(app) as jobs:
        yield jobs
