"""Proxies, gateways and addresses."""

import contextlib
import select
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

import kelpie
from kelpie._transport import Interrupt, Transport
from kelpie._worker.api import LeaseAPI


class Server(ThreadingHTTPServer):
    """It answers as a node or as a proxy, and notes each request."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, True, do_handshake_on_connect=False)
        self.address = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.seen: list[tuple[str, Message]] = []
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class Handler(BaseHTTPRequestHandler):
    server: Server

    def handle(self) -> None:
        try:
            super().handle()
        except ssl.SSLError:  # a close with unread data could overtake the alert
            while socket.socket.recv(self.connection, 4096):
                pass

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append((self.path, self.headers))
        self.send_response(308 if self.path.startswith("/moved") else 200)
        self.send_header("Location", "https://127.0.0.1/new?secret")
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(b"[]" if self.path.endswith("lease") else b'{"id":"1"}')

    do_GET = do_POST

    def do_CONNECT(self) -> None:
        self.server.seen.append((self.path, self.headers))
        if not self.headers["Proxy-Authorization"]:
            self.send_error(407)
            return
        self.send_response(200)
        self.end_headers()
        with socket.create_connection(("127.0.0.1", int(self.path.split(":")[1]))) as target:
            other = {target: self.connection, self.connection: target}
            with contextlib.suppress(OSError):
                while data := (source := select.select(other, [], [])[0][0]).recv(1 << 16):
                    other[source].sendall(data)


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as started:
        yield started


@pytest.fixture
def pem(tmp_path: Path) -> Path:
    """A key and its certificate, which serves the CA, the server and the client."""
    command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout key -out cert"
    names = ["-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*command.split(), *names], cwd=tmp_path, check=True, capture_output=True)
    return tmp_path


def new_app(api: str | list[str], **settings: Any) -> kelpie.App:
    return kelpie.App(api, **{"request_timeout": 120, "retry_for": 0, "token": "", **settings})


def test_the_proxy_of_the_environment_needs_the_option(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Server() as proxy:
        monkeypatch.setenv("http_proxy", proxy.address)
        monkeypatch.setenv("no_proxy", "other")
        new_app(server.address).enqueue("a")
        new_app(server.address, proxy=True).enqueue("a")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        new_app(server.address, proxy=True).enqueue("a")
    assert [path for path, _ in server.seen] == ["/v1/queues/default/jobs"] * 2
    assert [path for path, _ in proxy.seen] == [f"{server.address}/v1/queues/default/jobs"]


def test_client_and_worker_pass_a_proxy_and_a_gateway(server: Server, pem: Path) -> None:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pem / "cert")
    tls.load_cert_chain(pem / "cert", pem / "key")
    tls.verify_mode = ssl.CERT_REQUIRED
    files = {"ca_file": pem / "cert", "cert_file": pem / "cert", "key_file": pem / "key"}
    proxy = server.address.replace("//", "//a:b%40@")
    with Server(tls) as gateway:
        app = new_app(gateway.address, proxy=proxy, headers={"x-key": "k"}, **files)
        assert app.enqueue("a").id == "1"
        assert LeaseAPI(Transport(app._settings), 120).poll({}, 0, Interrupt()).jobs == []
        with pytest.raises(kelpie.Unavailable, match="CERTIFICATE_REQUIRED"):
            new_app(gateway.address, ca_file=pem / "cert").enqueue("a")
        with pytest.raises(kelpie.Unavailable, match=r"proxy refuses .* 407"):
            new_app(gateway.address, proxy=server.address, **files).enqueue("a")
    assert [(h["X-Key"], h["Proxy-Authorization"]) for _, h in gateway.seen] == [("k", None)] * 2
    logins = [(h["X-Key"], h["Proxy-Authorization"]) for _, h in server.seen]
    assert logins == [(None, "Basic YTpiQA==")] * 2 + [(None, None)]


@pytest.mark.parametrize(
    "settings",
    [
        {"proxy": "socks5://a:secret@127.0.0.1"},
        {"proxy": "http://127.0.0.1:secret"},
        {"headers": {"A": "secret\r\nB: c"}},
        {"headers": {"A: secret": "b"}},
        {"headers": {"content-length": "1"}},
        {"headers": {"authorization": "secret"}, "token": "a"},
        {"cert_file": "missing.pem"},
        {"key_file": "key.pem"},
    ],
)
def test_a_wrong_setting_is_named_without_its_secret(
    server: Server, settings: dict[str, Any]
) -> None:
    with pytest.raises(ValueError, match=f"^{next(iter(settings))}") as raised:
        new_app(server.address.replace("http", "https"), **settings).enqueue("a")
    assert "secret" not in str(raised.value)


def test_a_redirect_is_named_and_not_repeated(server: Server) -> None:
    app = new_app([f"{server.address}/moved"] * 2, retry_for=3600)
    for call in lambda: app.enqueue("a"), app.job("q", "1").result:
        with pytest.raises(kelpie.Unavailable, match=r"redirects to https://127\.0\.0\.1/new;"):
            call()
    assert len(server.seen) == 4


def test_only_a_request_that_can_have_a_body_has_a_length(server: Server) -> None:
    for method in "GET", "POST":
        new_app(server.address).request(method, "/v1/a")
    assert [headers["Content-Length"] for _, headers in server.seen] == [None, "0"]


def test_an_address_may_end_with_v1(node: str, server: Server) -> None:
    app = new_app(f"{node}/v1/")
    assert app.enqueue("a", queue="v1", delay=3600).cancel()
    with pytest.raises(kelpie.JobGone, match="no such job"):
        new_app(f"{node}/v1").job("v1", "none").result()
    new_app(f"{server.address}/v1").enqueue("a")  # the API is mounted there
    assert server.seen[0][0] == "/v1/v1/queues/default/jobs"
