"""Reads ca_file, which names a PEM file or holds the certificates themselves."""

from __future__ import annotations

import base64
import os
import re
import ssl

# Certificates in base64url, also damaged ones, and no usual name of a file. Go and TypeScript have
# the same rule.
_LOOKS_INLINE = re.compile(r"^MII[^./\\]*$|.{256}", re.DOTALL)
_DER_START = b"\x30\x82"  # a sequence whose length follows in two bytes
_DER_HEAD = 4
# The codes of OpenSSL for a missing issuer, a wrong signature and a self-signed certificate.
_WRONG_AUTHORITY = (2, 7, 18, 19, 20, 21)


def trusting(ca_file: str | os.PathLike[str] | None) -> ssl.SSLContext:
    """Return a context that trusts these authorities, or with None those of the system."""
    word = os.fsdecode(ca_file or "").strip("\"'` \t\r\n")
    if ca_file and _LOOKS_INLINE.search(word) and not os.path.exists(ca_file):
        try:
            return ssl.create_default_context(cadata=_pem_of(word))
        except (ValueError, ssl.SSLError):
            raise ValueError(
                f"ca_file: the value of {len(word)} characters names no file, "
                "and as a certificate it is cut or damaged; copy it again"
            ) from None
    try:
        return ssl.create_default_context(cafile=ca_file)
    except OSError as error:
        raise ValueError(f"ca_file {ca_file}: {error}") from None


def _pem_of(word: str) -> str:
    """It checks each length, since ssl can overlook a cut certificate after a whole one."""
    bare = word.rstrip("=")
    if not re.fullmatch(r"[\w-]+", bare, re.ASCII):
        raise ValueError("not base64url")
    der, pem = base64.urlsafe_b64decode(bare + "=="), ""
    while der:
        size = _DER_HEAD + int.from_bytes(der[len(_DER_START) : _DER_HEAD], "big")
        if not der.startswith(_DER_START) or size > len(der):
            raise ValueError("not a whole certificate")
        pem += ssl.DER_cert_to_PEM_cert(der[:size])
        der = der[size:]
    return pem


def explain(error: OSError) -> str:
    """Return the text of a connection's error, with the remedy if the authority is wrong."""
    if getattr(error, "verify_code", None) not in _WRONG_AUTHORITY:
        return str(error)
    return (
        "the certificate of the node is not from an authority in KELPIE_CA or ca_file "
        f"(without them: of the system); take the current variables: {error}"
    )
