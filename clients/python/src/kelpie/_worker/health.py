"""A small HTTP server with which Kubernetes or a load balancer checks on a worker.

It serves the same two paths as a node. /livez always answers 200. /readyz answers 503 with a reason
while the worker cannot take jobs, for example while it starts or reaches no node. The module is
imported only by a worker that has a health address.
"""

from __future__ import annotations

import contextlib
import json
import logging
import re
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler
from typing import Any

log = logging.getLogger("kelpie")


def parse_address(address: str) -> tuple[str, int]:
    found = re.fullmatch(r"(?:\[(.+)\]|([^:]*)):(\d{1,5})", str(address), re.ASCII)
    if not found or int(found[3]) > 65535:
        raise ValueError(f"health {address}: must be HOST:PORT, such as 127.0.0.1:9747")
    return found[1] or found[2], int(found[3])


@contextlib.contextmanager
def serving(address: str, trouble: Callable[[], str]) -> Iterator[None]:
    """Serve within the block. `trouble` returns why the worker is not ready, or an empty text.

    It is called from the server's threads.
    """
    with _Server(*parse_address(address), trouble) as server:
        log.info("serving /livez and /readyz on port %d", server.socket.getsockname()[1])
        threading.Thread(
            target=server.serve_forever, args=[0.1], name="kelpie_health", daemon=True
        ).start()
        try:
            yield
        finally:
            server.shutdown()


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, host: str, port: int, trouble: Callable[[], str]) -> None:
        self.trouble = trouble
        if ":" in host or (not host and socket.has_dualstack_ipv6()):
            self.address_family = socket.AF_INET6
        super().__init__((host, port), _Handler)

    def server_bind(self) -> None:
        if self.address_family == socket.AF_INET6:
            self.socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        super().server_bind()

    def handle_error(self, *_: object) -> None:
        """Print nothing, because load balancers often reset their connections."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 5

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        if path == "/livez":
            self._answer(200, status="ok")
        elif path != "/readyz":
            self._answer(404, status="not found", reason="a worker serves /livez and /readyz")
        elif reason := self.server.trouble():
            self._answer(503, status="not ready", reason=reason)
        else:
            self._answer(200, status="ready")

    def do_HEAD(self) -> None:
        self.do_GET()

    def _answer(self, code: int, **fields: str) -> None:
        body = json.dumps(fields, separators=(",", ":")).encode() + b"\n"
        self.send_response_only(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass
