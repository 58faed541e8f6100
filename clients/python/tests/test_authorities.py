"""ca_file and KELPIE_CA."""

import base64
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from test_gateways import Server, new_app

import kelpie


def new_certificate(name: str) -> bytes:
    """Write a self-signed certificate and its key, and return the certificate as DER."""
    command = (
        f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} "
        f"-keyout {name}.key -out {name}.pem -addext subjectAltName=IP:127.0.0.1"
    )
    subprocess.run(command.split(), check=True, capture_output=True)
    return ssl.PEM_cert_to_DER_cert(Path(f"{name}.pem").read_text())


def inline(der: bytes) -> str:
    return base64.urlsafe_b64encode(der).decode().rstrip("=")


@pytest.fixture
def ours(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> bytes:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("KELPIE_CA", raising=False)
    return new_certificate("MII-ca")


@pytest.fixture
def address(ours: bytes) -> Iterator[str]:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain("MII-ca.pem", "MII-ca.key")
    with Server(tls) as server:
        yield server.address


def test_it_takes_certificates_or_a_file(
    ours: bytes, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    word = inline(new_certificate("other") + ours)
    Path("MIIca").write_text(Path("MII-ca.pem").read_text())
    for ca in (inline(ours), word, f"{word}==", f" {word}\r", f'"{word}"\r', "MII-ca.pem", "MIIca"):
        assert new_app(address, ca_file=ca).enqueue("a").id == "1"
        assert new_app(address, ca_file=Path(ca)).enqueue("a").id == "1"
        monkeypatch.setenv("KELPIE_CA", ca)
        assert new_app(address).enqueue("a").id == "1"
    with pytest.raises(ValueError, match=r"^ca_file 'MII-missing\.pem' is neither a file"):
        new_app(address, ca_file="MII-missing.pem").enqueue("a")


def test_a_damaged_value_gets_a_short_error(ours: bytes, address: str) -> None:
    word = inline(ours)
    for ca in ("MII", "???", word[:200], word[:-8], word[1:], f"{word[:6]}AAAA{word[10:]}"):
        with pytest.raises(ValueError, match=r"^ca_file .{,102} is neither .* copy the value"):
            new_app(address, ca_file=ca).enqueue("a")


def test_a_wrong_authority_is_named(address: str) -> None:
    refusal = "not from an authority in KELPIE_CA .* take the current variables"
    for ca in (None, inline(new_certificate("other"))):
        with pytest.raises(kelpie.Unavailable, match=refusal):
            new_app(address, ca_file=ca).enqueue("a")


def test_it_takes_the_usual_forms_of_a_certificate(ours: bytes, address: str) -> None:
    pem, other = ssl.DER_cert_to_PEM_cert(ours), ssl.DER_cert_to_PEM_cert(new_certificate("other"))
    Path("ca.der").write_bytes(ours)
    Path("windows.pem").write_text(other + pem, encoding="utf-8-sig", newline="\r\n")
    for ca in (pem, other + pem, "ca.der", "windows.pem"):
        assert new_app(address, ca_file=ca).enqueue("a").id == "1"
    Path("cut.pem").write_text(other + pem[:200] + "\n" + other)
    for ca in ("cut.pem", pem.replace("\n", " "), base64.b64encode(pem.encode()).decode()):
        with pytest.raises(ValueError, match="is neither a file with certificates"):
            new_app(address, ca_file=ca).enqueue("a")


def test_a_damaged_new_file_is_named_and_read_again(
    ours: bytes, address: str, caplog: pytest.LogCaptureFixture
) -> None:
    new_certificate("other")
    app = new_app(address, ca_file="other.pem")
    for content in Path("other.pem").read_text(), "":
        Path("other.pem").write_text(content)
        with pytest.raises(kelpie.Unavailable, match="not from an authority"):
            app.enqueue("a")
    assert "is neither a file with certificates" in caplog.text
    Path("other.pem").write_text(ssl.DER_cert_to_PEM_cert(ours))
    assert app.enqueue("a").id == "1"
