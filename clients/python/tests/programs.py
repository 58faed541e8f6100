"""Runs Python programs for tests."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator

PATIENCE = 120  # seconds; only a test that fails waits so long


def python(*arguments: str, exit_code: int = 0) -> str:
    """Run a program to its end, and return stdout and stderr."""
    done = subprocess.run(
        [sys.executable, *arguments], capture_output=True, text=True, timeout=PATIENCE
    )
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stdout + done.stderr


@contextlib.contextmanager
def worker(*arguments: str) -> Iterator["subprocess.Popen[str]"]:
    """Run a worker in a process group of its own. It must stop with the exit code 0."""
    command = [sys.executable, "-m", "kelpie", "worker", *arguments]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as process:
        try:
            yield process
            process.terminate()
            assert process.wait(PATIENCE) == 0
        finally:
            process.kill()
