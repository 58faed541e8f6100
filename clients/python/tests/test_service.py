"""The worker as a service: its messages to systemd, and its health routes."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from programs import PATIENCE, python

import kelpie
from kelpie._transport import Node, Transport
from kelpie._worker.api import LeaseAPI
from kelpie._worker.systemd import Notifier

JOBS = """
import os, subprocess
import kelpie

app = kelpie.App(request_timeout=120)

@app.task(queue=os.environ["QUEUE"], keep_result=True)
def environment():
    return subprocess.check_output(["/usr/bin/env"], text=True)

@app.task(queue=os.environ["QUEUE"])
def wait():
    print("started")
    kelpie.current_job().sleep(3600)
"""


class Systemd:
    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.lines: list[str] = []

    def await_line(self, line: str) -> list[str]:
        """Return the next message that has this line."""
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            message = self.connection.recv(4096).decode().split("\n")
            self.lines += message
            if line in message:
                return message
        raise TimeoutError(line)


@pytest.fixture
def systemd(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Systemd]:
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
        connection.bind("notify")
        connection.settimeout(PATIENCE)
        monkeypatch.setenv("KELPIE_SYSTEMD", "1")
        monkeypatch.setenv("NOTIFY_SOCKET", "notify")
        monkeypatch.setenv("WATCHDOG_USEC", "600000")
        monkeypatch.delenv("WATCHDOG_PID", raising=False)
        yield Systemd(connection)


@pytest.fixture
def queue(project: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setenv("QUEUE", name := uuid.uuid4().hex)
    (project / "jobs.py").write_text(JOBS)
    return name


@contextlib.contextmanager
def service(*arguments: str) -> Iterator[tuple["subprocess.Popen[str]", int]]:
    """Run a worker, and yield it with its health port."""
    command = [sys.executable, "-m", "kelpie", "worker", "jobs", *arguments]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stderr
            found = (re.search(r"/readyz on port (\d+)", line) for line in process.stderr)
            yield process, int(next(filter(None, found))[1])
        finally:
            process.kill()


def get(port: int, path: str) -> tuple[int, Any]:
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, json.load(answer)


@pytest.mark.parametrize("flags", [["--processes=2"], ["--preload"]])
def test_a_worker_reports_its_start_and_stop(
    queue: str, systemd: Systemd, flags: list[str]
) -> None:
    app = kelpie.App(request_timeout=PATIENCE)
    with service("--health=127.0.0.1:0", "--grace=500", "--lease=600", *flags) as (process, port):
        systemd.await_line("READY=1")
        assert get(port, "/readyz") == (200, {"status": "ready"})
        assert get(port, "/metrics")[0] == 404
        systemd.await_line("WATCHDOG=1")

        environment = app.enqueue("environment", queue=queue, keep_result=True)
        app.enqueue("wait", queue=queue)
        assert process.stdout
        assert process.stdout.readline() == "started\n"
        names = {line.partition("=")[0] for line in environment.result(PATIENCE).splitlines()}
        assert names & {"QUEUE", "NOTIFY_SOCKET", "WATCHDOG_USEC"} == {"QUEUE"}

        process.send_signal(signal.SIGTERM)
        assert "EXTEND_TIMEOUT_USEC=777000000" in systemd.await_line("STOPPING=1")
        systemd.await_line("WATCHDOG=1")
        assert get(port, "/readyz") == (503, {"status": "not ready", "reason": "draining"})
        process.send_signal(signal.SIGTERM)
        assert process.wait(PATIENCE) == 0
    assert systemd.lines.count("READY=1") == 1
    assert "STATUS=draining" in systemd.lines
    app.close()


def test_without_nodes_a_worker_is_alive_but_not_ready(
    queue: str, systemd: Systemd, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("KELPIE_API", f"http://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("KELPIE_HEALTH", "127.0.0.1:0")
        with service() as (_, port):
            systemd.await_line("STATUS=no node is available")
            systemd.await_line("WATCHDOG=1")
            assert get(port, "/livez") == (200, {"status": "ok"})
            assert get(port, "/readyz")[1]["reason"] == "no node is available"
    assert "READY=1" not in systemd.lines


def test_by_default_a_worker_leaves_systemd_to_the_program(
    queue: str, systemd: Systemd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KELPIE_SYSTEMD")
    app = kelpie.App(request_timeout=PATIENCE)
    with service("--health=127.0.0.1:0"):
        environment = app.enqueue("environment", queue=queue, keep_result=True)
        assert "NOTIFY_SOCKET=notify" in environment.result(PATIENCE).splitlines()
    app.close()


def test_a_wrong_health_address_is_named(queue: str, monkeypatch: pytest.MonkeyPatch) -> None:
    worker = "-m", "kelpie", "worker", "jobs"
    assert "health 80: must be HOST:PORT" in python(*worker, "--health=80", exit_code=2)
    monkeypatch.setenv("KELPIE_HEALTH", ":65536")
    assert "KELPIE_HEALTH: health :65536: must be" in python(*worker, exit_code=78)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert f"health address {address}" in python(*worker, "--health", address, exit_code=1)


def test_a_stuck_worker_sends_no_watchdog_message(systemd: Systemd) -> None:
    notifier = Notifier()
    notifier.update(1, "", is_stuck=False)
    notifier.update(1.1, "", is_stuck=False)
    notifier.update(2, "stuck", is_stuck=True)
    notifier.update(3, "", is_stuck=False)
    assert systemd.await_line("READY=1") == ["READY=1", "STATUS=ready", "WATCHDOG=1"]
    assert systemd.await_line("STATUS=stuck") == ["STATUS=stuck"]
    assert systemd.await_line("WATCHDOG=1") == ["STATUS=ready", "WATCHDOG=1"]
    assert len(systemd.lines) == 6


def test_a_call_that_outlasts_its_time_outs_is_stuck(app: kelpie.App) -> None:
    api, seen = LeaseAPI(Transport(app._settings), 10), list[bool]()

    def send(_: Node) -> None:
        seen.extend(api.is_stuck(time.monotonic() + later) for later in (0, 100))

    api._round(send)
    assert seen == [False, True]
    assert not api.is_stuck(time.monotonic() + 100)


def test_the_watchdog_of_another_process_is_left_alone(
    systemd: Systemd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WATCHDOG_PID", str(os.getppid()))
    Notifier().update(1, "", is_stuck=False)
    assert systemd.await_line("READY=1") == ["READY=1", "STATUS=ready"]


def test_a_message_that_fails_is_logged_once_and_sent_later(
    systemd: Systemd, caplog: pytest.LogCaptureFixture
) -> None:
    os.rename("notify", "away")
    notifier = Notifier()
    notifier.update(1, "", is_stuck=False)
    notifier.stopping(1)
    assert caplog.text.count("cannot send to the supervisor") == 1
    os.rename("away", "notify")
    notifier.update(1, "draining", is_stuck=False)
    assert "STOPPING=1" in systemd.await_line("READY=1")
