"""Generates a throw-away CA and one certificate, which serves the test clients and replaces any that a folder lacks."""

from __future__ import annotations

import re
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.errors import UserInputError

_START = "200101000000Z"  # long ago, because the engine's clock may be behind this machine's
_SIGN = f"ca -config ca.cnf -name ca -batch -notext -preserveDN -keyfile ca.key -md sha256 -startdate {_START} -days 30"
_REVOKE = "ca -config ca.cnf -name ca -gencrl -cert ca.pem -keyfile ca.key -md sha256 -crldays 30 -out crl.pem"
_COMMANDS = (
    "req -new -config ca.cnf -newkey rsa:2048 -nodes -subj /OU=CA/CN=rmqha -keyout ca.key -out request.pem",
    f"{_SIGN} -selfsign -extensions authority -in request.pem -out ca.pem",
    "req -new -config ca.cnf -newkey rsa:2048 -nodes -subj /CN=rmqha -keyout key.pem -out request.pem",
    f"{_SIGN} -cert ca.pem -extfile leaf.cnf -in request.pem -out leaf.pem",
    _REVOKE,
)
_CONFIGURATION = """\
[req]
distinguished_name = req
x509_extensions = authority
[authority]
basicConstraints = critical, CA:TRUE
[ca]
database = index
serial = serial
new_certs_dir = .
policy = names
[names]
organizationalUnitName = optional
commonName = supplied
"""


class Certificates(NamedTuple):
    """The certificate, its CA, its key and the CA's empty revocation list, in PEM format. The CA's key is not kept."""

    certificate: bytes
    authority: bytes
    key: bytes
    crl: bytes

    @classmethod
    def parse(cls, bundle: bytes) -> Certificates:
        return cls(*re.findall(rb"-----BEGIN .*?-----END [^\n]*\n", bundle, re.DOTALL))

    @property
    def pem(self) -> bytes:
        """Return one file that is usable as a certificate, a key and a list of trusted CAs."""
        return self.certificate + self.authority + self.key


def generate_pem() -> bytes:
    return generate_certificates().pem


@cache
def generate_certificates() -> Certificates:
    """Generate the certificates, once per process. Raise UserInputError if openssl is unavailable."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "ca.cnf").write_text(_CONFIGURATION, encoding="utf-8")
        (folder / "leaf.cnf").write_text("basicConstraints = CA:FALSE\n", encoding="utf-8")
        (folder / "index").touch()
        (folder / "serial").write_text("01\n", encoding="utf-8")
        try:
            for command in _COMMANDS:
                subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True, timeout=30)
            backdate = ["openssl", *_REVOKE.split(), "-crl_lastupdate", _START]  # only OpenSSL 3 has this option
            subprocess.run(backdate, cwd=folder, check=False, capture_output=True, timeout=30)
        except (OSError, subprocess.SubprocessError) as error:
            raise UserInputError(
                "certificates",
                f"a configuration that needs a generated certificate, and openssl could not generate one ({type(error).__name__})",
                "certificates in the configuration folder, or a working openssl",
                "install openssl, or put any certificate and its key at the configured path",
            ) from None
        return Certificates(*((folder / f"{part}.pem").read_bytes() for part in ("leaf", "ca", "key", "crl")))
