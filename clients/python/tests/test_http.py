"""The framing of requests and answers."""

import contextlib
import socket

import pytest

from kelpie._http import Connection, encode_request

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: 2\r\n\r\nab"
CHUNKED = OK + b"transfer-encoding: Chunked\r\n\r\n1;x=y\r\na\r\n1\r\nb\r\n0\r\nTrailer: 1\r\n\r\n"


def exchange(answer: bytes) -> tuple[int, bytes, bool]:
    """Read an answer, after which the server closes its side."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        contextlib.closing(Connection("127.0.0.1", listener.getsockname()[1], None, 120)) as client,
        listener.accept()[0] as server,
    ):
        assert client.is_usable()
        server.sendall(answer)
        server.shutdown(socket.SHUT_WR)
        response = client.exchange(encode_request("GET", "/", {}, b""), 120)
        return response.status, response.body, client.keeps_alive


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (SIZED, (200, b"ab", True)),
        (CHUNKED, (200, b"ab", True)),
        (SIZED.replace(b"\r", b""), (200, b"ab", True)),
        (OK + b"A: %b\r\n" % (b"a" * 20_000) + SIZED[len(OK) :], (200, b"ab", True)),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED, (200, b"ab", True)),
        (b"HTTP/1.1 204 No Content\r\n\r\n", (204, b"", True)),
        (OK + b"Connection: close\r\nContent-Length: 0\r\n\r\n", (200, b"", False)),
        (SIZED.replace(b"1.1", b"1.0"), (200, b"ab", False)),
        (OK + b"\r\nab", (200, b"ab", False)),
    ],
    ids=lambda value: repr(value)[:60],
)
def test_an_answer_is_read(answer: bytes, expected: tuple[int, bytes, bool]) -> None:
    assert exchange(answer) == expected


def test_a_cut_or_foreign_answer_is_an_error() -> None:
    cut = [whole[:length] for whole in (SIZED, CHUNKED) for length in range(len(whole))]
    for answer in [*cut, b"-ERR unknown command\r\n", CHUNKED.replace(b"1;", b"-1;")]:
        with pytest.raises(ConnectionError):
            exchange(answer)


@pytest.mark.parametrize(("path", "value"), [("/a b", ""), ("/é", ""), ("/", "a\r\nB: c")])
def test_a_request_cannot_get_further_lines(path: str, value: str) -> None:
    with pytest.raises(ValueError, match="ASCII"):
        encode_request("GET", path, {"A": value}, b"")
