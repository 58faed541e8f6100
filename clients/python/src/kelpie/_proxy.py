"""Turns the App's option `proxy` into the address and the login of a forward proxy.

The option is a URL, or True to obey variables such as HTTPS_PROXY and NO_PROXY. By default these
variables are ignored, because many machines name a proxy for the internet that cannot reach
Kelpie's nodes.
"""

from __future__ import annotations

import base64
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit


class Proxy(NamedTuple):
    host: str
    port: int
    headers: dict[str, str]


def proxy_for(node: SplitResult, setting: str | bool) -> Proxy | None:
    """Return the proxy through which to reach a node, or None for a direct connection."""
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
