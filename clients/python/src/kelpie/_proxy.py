"""A forward proxy between this process and a node."""

from __future__ import annotations

import base64
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit


class Proxy(NamedTuple):
    host: str
    port: int
    headers: dict[str, str]


def proxy_for(node: SplitResult, setting: str | bool) -> Proxy | None:
    """Only True obeys the environment. Many machines name a proxy that cannot reach the nodes."""
    if setting is True:
        import urllib.request  # slow, and rarely needed

        is_direct = urllib.request.proxy_bypass(node.netloc)
        setting = "" if is_direct else urllib.request.getproxies().get(node.scheme, "")
    if not setting:
        return None
    try:
        url = urlsplit(setting if "://" in setting else f"http://{setting}")
        if url.scheme != "http" or not url.hostname:
            raise ValueError
        port = url.port or 80
    except ValueError:  # its message may quote the password
        raise ValueError("proxy: must be a URL such as http://proxy:3128") from None
    headers = {}
    if url.username:
        login = f"{unquote(url.username)}:{unquote(url.password or '')}".encode()
        headers["Proxy-Authorization"] = f"Basic {base64.b64encode(login).decode()}"
    return Proxy(url.hostname, port, headers)
