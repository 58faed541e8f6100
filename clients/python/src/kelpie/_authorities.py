"""Reads ca_file, which names a file or holds the certificates themselves."""

from __future__ import annotations

import base64
import os
import re
import ssl
from pathlib import Path

# Certificates in base64 or PEM, also damaged ones, and no usual name of a file. Go and TypeScript
# have the same rule.
_LOOKS_INLINE = re.compile(r"^MII[^./\\]*$|-----BEGIN|.{256}", re.DOTALL)
# A certificate, also a cut one, and one that lacks its line ends.
_PEM_BLOCK = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)")
_DER_START = b"\x30\x82"  # a sequence whose length follows in two bytes
_DER_HEAD = 4
# The codes of OpenSSL for a missing issuer, a wrong signature and a self-signed certificate.
_WRONG_AUTHORITY = (2, 7, 18, 19, 20, 21)


def trusting(ca_file: str | os.PathLike[str] | None) -> ssl.SSLContext:
    """Return a TLS context that trusts the CAs in `ca_file`, or the system's CAs for None."""
    word = os.fsdecode(ca_file or "").strip("\"'` \t\r\n")
    if ca_file and _LOOKS_INLINE.search(word) and not os.path.exists(ca_file):
        try:
            text = word.encode()
            return _context_of(text if _PEM_BLOCK.search(text) else _from_base64(text))
        except ValueError:
            raise ValueError(
                f"ca_file: the value of {len(word)} characters names no file, "
                "and as a certificate it is cut or damaged; copy it again"
            ) from None
    try:
        try:
            return ssl.create_default_context(cafile=ca_file)
        except ssl.SSLError:  # OpenSSL reads neither DER nor PEM that lacks a line end
            return _context_of(Path(ca_file or "").read_bytes())
    except (OSError, ValueError) as error:
        raise ValueError(f"ca_file {ca_file}: {error}") from None


def _context_of(content: bytes) -> ssl.SSLContext:
    """Take PEM or DER. Each certificate is loaded alone, since ssl can overlook a cut one."""
    is_der = content.startswith(_DER_START)
    blocks = _split_der(content) if is_der else _PEM_BLOCK.findall(content)
    context = None
    for number, block in enumerate(blocks, 1):
        try:
            pem = ssl.DER_cert_to_PEM_cert(block if is_der else _from_base64(block))
            context = context or ssl.create_default_context(cadata=pem)
            context.load_verify_locations(cadata=pem)
        except (ValueError, ssl.SSLError):
            raise ValueError(f"certificate {number} is cut or damaged") from None
    if not context:
        raise ValueError("holds no certificate in PEM or DER")
    return context


def _from_base64(text: bytes) -> bytes:
    r"""Take both alphabets, and line ends that are written as \n."""
    bare = re.sub(rb"\s|\\[nr]", b"", text).rstrip(b"=")
    if not re.fullmatch(rb"[\w+/-]+", bare):
        raise ValueError("not base64")
    return base64.urlsafe_b64decode(bare + b"==")


def _split_der(der: bytes) -> list[bytes]:
    certificates = []
    while der:
        size = _DER_HEAD + int.from_bytes(der[len(_DER_START) : _DER_HEAD], "big")
        certificates.append(der[:size])
        der = der[size:]
    return certificates


def explain(error: OSError) -> str:
    """Return the text of a connection's error, with the remedy if the authority is wrong."""
    if getattr(error, "verify_code", None) not in _WRONG_AUTHORITY:
        return str(error)
    return (
        "the certificate of the node is not from an authority in KELPIE_CA or ca_file "
        f"(without them: of the system); take the current variables: {error}"
    )
