"""The threads that a worker cannot do without."""

from __future__ import annotations

import threading
from collections.abc import Callable


def guarded_thread(
    name: str, target: Callable[[], None], on_error: Callable[[BaseException], None]
) -> threading.Thread:
    """Return a thread that cannot die unnoticed. The caller starts it."""

    def run() -> None:
        try:
            target()
        except BaseException as error:
            on_error(error)

    return threading.Thread(target=run, name=f"kelpie_{name}", daemon=True)
