"""Reports the worker's state to systemd, in the datagrams of the sd_notify protocol.

With `Type=notify`, systemd counts the worker as started only when it can really take jobs. With a
watchdog, systemd restarts a worker that has stopped sending these messages because it is stuck. At
a shutdown the worker asks for enough time, so that it is not killed while its jobs finish.
"""

from __future__ import annotations

import logging
import math
import os
import socket

log = logging.getLogger("kelpie")


class Notifier:
    """Sends the messages. It removes systemd's variables, so that children do not inherit them."""

    def __init__(self) -> None:
        self.address = os.environ.pop("NOTIFY_SOCKET", "")
        usec, pid = os.environ.pop("WATCHDOG_USEC", ""), os.environ.pop("WATCHDOG_PID", "")
        is_watched = usec.isdecimal() and int(usec) > 0 and pid in ("", str(os.getpid()))
        self._interval = min(int(usec) / 3e6, 1) if is_watched else math.inf
        self._watchdog_at = 0.0 if is_watched else math.inf
        self._unsent: dict[str, object] = {}
        self._status = ""
        self._was_ready = False
        self._has_warned = False

    def update(self, now: float, trouble: str, is_stuck: bool) -> None:
        """Send what is due. `trouble` says why the worker takes no jobs, or is empty."""
        if not trouble and not self._was_ready:
            self._unsent["READY"], self._was_ready = 1, True
        if (status := trouble or "ready") != self._status:
            self._unsent["STATUS"] = self._status = status
        if now >= self._watchdog_at and not is_stuck:
            self._unsent["WATCHDOG"], self._watchdog_at = 1, now + self._interval
        self._send()

    def stopping(self, within: float) -> None:
        """Announce the shutdown, and ask systemd to wait for `within` seconds."""
        usec = round(min(within, 1e9) * 1e6)  # the grace may be infinite
        self._unsent |= {"STOPPING": 1, "EXTEND_TIMEOUT_USEC": usec}
        self._send()

    def _send(self) -> None:
        """Send the pending fields without blocking. After a failure, the next update retries."""
        if not self._unsent or not self.address:
            return
        address = "\0" + self.address[1:] if self.address.startswith("@") else self.address
        message = "\n".join(f"{name}={value}" for name, value in self._unsent.items())
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
                connection.setblocking(False)
                connection.sendto(message.encode(), address)
            self._unsent.clear()
        except OSError as error:
            if not self._has_warned:
                self._has_warned = True
                log.warning("cannot send to the supervisor (NOTIFY_SOCKET): %s", error)
