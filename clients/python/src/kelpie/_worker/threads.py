"""Creates the threads that a worker depends on, so that none of them can die unnoticed.

When a Python thread raises an exception, the rest of the process goes on. A worker that had lost
its thread for heartbeats or outcomes would look alive, and silently stall. So each of these threads
passes its error to a callback, which ends the worker or the child process.
"""

from __future__ import annotations

import threading
from collections.abc import Callable


def guarded_thread(
    name: str, target: Callable[[], None], on_error: Callable[[BaseException], None]
) -> threading.Thread:
    """Return a daemon thread that calls `on_error` if `target` raises. The caller starts it."""

    def run() -> None:
        try:
            target()
        except BaseException as error:
            on_error(error)

    return threading.Thread(target=run, name=f"kelpie_{name}", daemon=True)
