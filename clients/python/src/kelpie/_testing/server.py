"""Starts the server for tests that use `kelpie.testing.Jobs`.

The server is `kelpie dev`: a real node with a temporary Redis, here on a free port. All tests of a
process share one server, so that only the first test waits for its start. Between tests, its Redis
is emptied, so that each test begins without jobs.
"""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import sysconfig
import tempfile
import threading
from collections.abc import Iterator
from urllib.parse import urlsplit

from .._errors import KelpieError

PATIENCE = 120  # seconds; only a broken server takes so long

_ARGUMENTS = "dev --json --stop-on-eof --workers off --http 127.0.0.1:0 --log-level error"
_INSTALL = 'install the wheel kelpie-server, which is the extra "server" of kelpie-jobs'

# This Lua script empties Redis, except for the node's own keys. Without those, the node would lose
# its session in the next test.
_CLEAR = """
local kept = " epoch format gossip markers meta nodes queues sessions sweeper "
for _, key in ipairs(redis.call("KEYS", "*")) do
  local name = string.match(key, ":{cluster}:(.*)")
  if not (name and string.find(kept, " " .. name .. " ", 1, true)) then redis.call("DEL", key) end
end
return 1
"""


def find_binary() -> str:
    if given := os.environ.get("KELPIE_BINARY"):
        if found := shutil.which(given):
            return found
        raise KelpieError(f"KELPIE_BINARY={given}: there is no such program")
    folders = os.path.dirname(sys.executable), sysconfig.get_path("scripts"), *os.get_exec_path()
    if found := shutil.which("kelpie", path=os.pathsep.join(folders)):
        return found
    raise KelpieError(f"these tests need the program kelpie: {_INSTALL}, or set KELPIE_BINARY")


class Server:
    """A running `kelpie dev`. It exits when its stdin closes, so it never outlives the tests."""

    def __init__(self) -> None:
        self.users = 0
        binary = find_binary()
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("KELPIE", "OTEL"))}
        with tempfile.TemporaryFile() as log:
            self._process = subprocess.Popen(
                [binary, *_ARGUMENTS.split()],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=environment | {"KELPIE_CONFIG": "off"},
                start_new_session=True,  # Ctrl-C in a debugger must not end it
            )
            try:
                addresses = json.loads(self._first_line())
                self.api: str = addresses["api"]
                self._redis = urlsplit(addresses["redis"])
            except (ValueError, KeyError, TypeError):
                self.stop()
                log.seek(0)
                cause = log.read()[-2000:].decode(errors="replace").strip()
                message = f"{binary} dev did not start: {cause}"
                raise KelpieError(message) from None
        atexit.register(self.stop)

    def _first_line(self) -> bytes:
        assert self._process.stdout
        timer = threading.Timer(PATIENCE, self._process.kill)
        timer.start()
        try:
            return self._process.stdout.readline()
        finally:
            timer.cancel()

    def is_running(self) -> bool:
        return self._process.poll() is None

    def clear(self) -> None:
        """Delete all jobs, flows, schedules, limits, and the ids and keys that are taken."""
        words = b"EVAL", _CLEAR.encode(), b"0"
        command = b"*3\r\n" + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
        address = self._redis.hostname, self._redis.port or 0
        with socket.create_connection(address, PATIENCE) as redis, redis.makefile("rb") as replies:
            redis.sendall(command)
            if (reply := replies.readline()) != b":1\r\n":
                raise KelpieError(f"cannot clear the test server: {reply!r}")

    def stop(self) -> None:
        try:
            self._process.communicate(timeout=10)
        except subprocess.TimeoutExpired:  # a forked process holds its standard input open
            self._process.kill()
            self._process.communicate()


_servers: dict[int, Server] = {}  # by process id


@contextlib.contextmanager
def empty_server() -> Iterator[Server]:
    """Yield this process's server, after starting or emptying it.

    A nested use keeps the jobs, so that one test can have several apps.
    """
    server = _servers.get(os.getpid())
    if not server or not server.is_running():
        server = _servers[os.getpid()] = Server()
    if not server.users:
        server.clear()
    server.users += 1
    try:
        yield server
    finally:
        server.users -= 1
