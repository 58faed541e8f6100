"""Loads the certificate authorities (CAs) that the client trusts when it reaches nodes over TLS.

Nodes often have a certificate from a private CA, which the user gives in `ca_file` or KELPIE_CA.
The value is the path of a file, the text of a PEM file, or the single word that Kelpie prints,
which is DER in base64url.
"""

from __future__ import annotations

import base64
import os
import ssl
from pathlib import Path

_DER_START = b"\x30\x82"  # how each certificate in DER begins
# The codes of OpenSSL for a missing issuer, a wrong signature and a self-signed certificate.
_WRONG_AUTHORITY = (2, 7, 18, 19, 20, 21)


def trusting(ca_file: str | os.PathLike[str] | None) -> ssl.SSLContext:
    """Return a TLS context that trusts the CAs in `ca_file`, or the system's CAs for None."""
    if not ca_file:
        return ssl.create_default_context()
    value = os.fsdecode(ca_file)
    try:
        if not os.path.exists(value):
            return ssl.create_default_context(cadata=_inline(value))
        content = Path(value).read_bytes()
        if content.startswith(_DER_START):
            return ssl.create_default_context(cadata=content)
        return ssl.create_default_context(cafile=value)
    except (OSError, ValueError) as error:
        start = value.partition("\n")[0][:100]
        raise ValueError(
            f"ca_file {start!r} is neither a file with certificates nor a whole certificate: "
            f"name a PEM file, or copy the value again ({error})"
        ) from None


def _inline(value: str) -> str | bytes:
    """Decode certificates that were given as text: PEM stays as it is, and a word becomes DER."""
    word = value.strip("\"'` \t\r\n")  # a file of variables may pass on its quotes and line ends
    if "-----BEGIN" in word:
        return word
    der = base64.urlsafe_b64decode(word + "==")
    if not der.startswith(_DER_START):  # for empty data, ssl would trust the system's CAs
        raise ValueError("there is no such file")
    return der


def explain(error: OSError) -> str:
    """Return the text of a connection's error, with the remedy if the authority is wrong."""
    if getattr(error, "verify_code", None) not in _WRONG_AUTHORITY:
        return str(error)
    return (
        "the certificate of the node is not from an authority in KELPIE_CA or ca_file "
        f"(without them: of the system); take the current variables: {error}"
    )
