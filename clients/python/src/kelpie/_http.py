"""One HTTP/1.1 connection.

http.client writes a request in two parts and reads headers with the parser for mail. That took
half of the CPU of a worker's parent process.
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

_MAX_LINE, _MAX_HEADERS = 64 << 10, 200
_REQUEST_LINE = re.compile(r"[A-Z]+ [!-~]+")
_STATUS_LINE = re.compile(r"HTTP/1\.([01]) (\d{3})\b")
_CHUNK_SIZE = re.compile(r"[0-9a-fA-F]{1,8}\b")


class Response(NamedTuple):
    status: int
    headers: dict[str, str]  # with names in lower case
    body: bytes


def encode_request(method: str, path: str, headers: Mapping[str, str], body: bytes) -> bytes:
    if not _REQUEST_LINE.fullmatch(line := f"{method} {path}"):
        raise ValueError(f"{line!r}: percent-encode spaces and characters outside of ASCII")
    lines = [f"{line} HTTP/1.1", f"Content-Length: {len(body)}"]
    for name, value in headers.items():
        if not (value.isascii() and value.isprintable()):
            raise ValueError(f"header {name}: must be printable ASCII")
        lines.append(f"{name}: {value}")
    return b"%b\r\n\r\n%b" % ("\r\n".join(lines).encode(), body)


class Connection:
    """A broken or incomplete answer raises OSError."""

    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None, timeout: float) -> None:
        self.socket = socket.create_connection((host, port), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.keeps_alive = False  # after the last exchange
        self._reader = self.socket.makefile("rb")
        self._pid = os.getpid()

    def is_usable(self) -> bool:
        """An idle connection is readable only if the other side has closed it."""
        if self._pid != os.getpid():
            return False
        if not hasattr(select, "poll"):
            return not select.select([self.socket], [], [], 0)[0]
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return not poll.poll(0)

    def exchange(self, request: bytes, timeout: float) -> Response:
        self.keeps_alive = False
        self.socket.settimeout(timeout)
        # A server may refuse a large body before it has read all of it.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.socket.sendall(request)
        version, status = "", 100
        while status < 200:
            if not (start := _STATUS_LINE.match(self._line())):
                raise ConnectionError("the answer is not HTTP")
            version, status, headers = start[1], int(start[2]), self._headers()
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

    def _line(self) -> str:
        line = self._reader.readline(_MAX_LINE)
        if not line.endswith(b"\n"):
            raise ConnectionError("the answer is missing or incomplete")
        return line.decode("latin-1").rstrip("\r\n")

    def _headers(self) -> dict[str, str]:
        headers: dict[str, str] = {}
        for _ in range(_MAX_HEADERS):
            if not (line := self._line()):
                return headers
            name, _colon, value = line.partition(":")
            headers[name.lower()] = value.strip()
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
