"""A minimal HTTP/1.1 client for one connection to a node, directly or through a proxy.

It replaces http.client, which writes a request in two parts and reads the headers with Python's
parser for mail. That takes half of the CPU time of a worker's parent process. _transport.py keeps
these connections for reuse, and decides what to do when one fails.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import socket
import ssl
from collections.abc import Mapping
from typing import NamedTuple

from ._proxy import Proxy

_WITH_BODY = ("POST", "PUT", "PATCH")
_MAX_LINE, _MAX_HEADERS = 64 << 10, 200
_REQUEST_LINE = re.compile(r"[A-Z]+ [!-~]+")
_STATUS_LINE = re.compile(r"HTTP/1\.([01]) (\d{3})\b")
_HEADER_LINES = re.compile(rb"(?:[^\r\n]+\r\n)*\r\n")
_CHUNK_SIZE = re.compile(r"[0-9a-fA-F]{1,8}\b")


class Response(NamedTuple):
    status: int
    headers: dict[str, str]  # with names in lower case
    body: bytes


def _is_printable(text: str) -> bool:
    return text.isascii() and text.isprintable()


def _encode_headers(headers: Mapping[str, str]) -> str:
    if not _is_printable("".join(headers.values())):
        name = next(name for name, value in headers.items() if not _is_printable(value))
        raise ValueError(f"header {name}: must be printable ASCII")
    return "".join([f"{name}: {value}\r\n" for name, value in headers.items()])


def encode_request(method: str, path: str, headers: Mapping[str, str], body: bytes) -> bytes:
    if not _REQUEST_LINE.fullmatch(line := f"{method} {path}"):
        raise ValueError(f"{line!r}: percent-encode spaces and characters outside of ASCII")
    # Some load balancers refuse a GET with a length, and some proxies a POST without one.
    length = f"Content-Length: {len(body)}\r\n" if body or method in _WITH_BODY else ""
    return f"{line} HTTP/1.1\r\n{length}{_encode_headers(headers)}\r\n".encode() + body


class Connection:
    """A connection that carries one request at a time. A broken or cut answer raises OSError."""

    def __init__(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext | None,
        timeout: float,
        proxy: Proxy | None = None,
    ) -> None:
        self.socket = socket.create_connection(proxy[:2] if proxy else (host, port), timeout)
        try:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls and proxy:
                self._tunnel(f"[{host}]:{port}" if ":" in host else f"{host}:{port}", proxy)
            if tls:
                self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        except BaseException:
            self.socket.close()
            raise
        self.keeps_alive = False  # whether the last answer allows another request
        self._reader = self.socket.makefile("rb")
        self._pid = os.getpid()

    def _tunnel(self, target: str, proxy: Proxy) -> None:
        """Ask the proxy to pass bytes to the target, so that TLS can start."""
        headers = {"Host": target, **proxy.headers}
        self.socket.sendall(encode_request("CONNECT", target, headers, b""))
        # This reader can be thrown away without losing bytes, because in TLS the client speaks
        # first.
        with self.socket.makefile("rb") as self._reader:
            _, status, _ = self._head()
        if status >= 300:
            raise ConnectionError(f"the proxy refuses the connection with status {status}")

    def is_usable(self) -> bool:
        """Return whether this idle connection can carry another request.

        It cannot after a fork, because the parent still uses the socket. Nor can it if the socket
        is readable, which for an idle connection means that the other side has closed it.
        """
        if self._pid != os.getpid():
            return False
        if not hasattr(select, "poll"):
            return not select.select([self.socket], [], [], 0)[0]
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return not poll.poll(0)

    def exchange(self, request: bytes, timeout: float) -> Response:
        self.keeps_alive = False
        if timeout != self.socket.gettimeout():  # spares a system call
            self.socket.settimeout(timeout)
        # A server may refuse a large body before it has read all of it.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.socket.sendall(request)
        version, status, headers = self._head()
        if headers.get("content-type", "").startswith("text/event-stream"):
            raise ValueError("a stream of events has no end, so request() cannot read it")
        if status in (204, 304) or request.startswith(b"HEAD "):
            body = b""
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            body = self._chunks()
        elif (length := headers.get("content-length", "")).isdecimal():
            body = self._exactly(int(length))
        else:
            return Response(status, headers, self._reader.read())
        closes = version == "0" or "close" in headers.get("connection", "").lower()
        self.keeps_alive = not closes and status != 413
        return Response(status, headers, body)

    def close(self) -> None:
        self._reader.close()
        self.socket.close()

    def _head(self) -> tuple[str, int, dict[str, str]]:
        """Read the minor version, the status and the headers of the final answer."""
        while start := _STATUS_LINE.match(self._line()):
            if (head := (start[1], int(start[2]), self._headers()))[1] >= 200:
                return head
        raise ConnectionError("the answer is not HTTP")

    def _line(self) -> str:
        line = self._reader.readline(_MAX_LINE)
        if not line.endswith(b"\n"):
            raise ConnectionError("the answer is missing or incomplete")
        return line.decode("latin-1").rstrip("\r\n")

    def _headers(self) -> dict[str, str]:
        fields = [line.partition(":") for line in self._header_lines()]
        return {name.lower(): value.strip() for name, _, value in fields}

    def _header_lines(self) -> list[str]:
        if block := _HEADER_LINES.match(self._reader.peek()):  # usually all headers have arrived
            return self._reader.read(block.end()).decode("latin-1").split("\r\n")[:-2]
        lines: list[str] = []
        for _ in range(_MAX_HEADERS):
            if not (line := self._line()):
                return lines
            lines.append(line)
        raise ConnectionError("the answer has too many headers")

    def _exactly(self, length: int) -> bytes:
        if len(data := self._reader.read(length)) < length:
            raise ConnectionError("the answer is incomplete")
        return data

    def _chunks(self) -> bytes:
        chunks: list[bytes] = []
        while size := _CHUNK_SIZE.match(self._line()):
            if not (length := int(size[0], 16)):
                self._headers()  # the trailer
                return b"".join(chunks)
            chunks.append(self._exactly(length))
            self._line()
        raise ConnectionError("the answer has a broken chunk")
