"""Generates a certificate for a configuration that refers to one but does not include it. No client verifies it."""

from __future__ import annotations

import subprocess
import tempfile
from functools import cache
from pathlib import Path

from pytest_rmqha.errors import UserInputError

OPENSSL_ARGUMENTS = ("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rmqha", "-days", "30")


@cache
def generate_pem() -> bytes:
    """Return a PEM certificate and key, once per process. Raise UserInputError if openssl is unavailable."""
    with tempfile.TemporaryDirectory() as folder:
        key, certificate = Path(folder) / "key.pem", Path(folder) / "certificate.pem"
        command = ["openssl", *OPENSSL_ARGUMENTS, "-keyout", str(key), "-out", str(certificate)]
        try:
            subprocess.run(command, check=True, capture_output=True, timeout=30)
        except (OSError, subprocess.SubprocessError) as error:
            raise UserInputError(
                "certificates",
                f"a configuration that refers to missing certificates, and openssl could not generate one ({type(error).__name__})",
                "certificates in the configuration folder, or a working openssl",
                "install openssl, or put any certificate and its key at the configured path",
            ) from None
        return certificate.read_bytes() + key.read_bytes()
