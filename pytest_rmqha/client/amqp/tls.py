"""The TLS settings of the test clients."""

from __future__ import annotations

import ssl
from pathlib import Path

CERTIFICATE_FILE = "/run/rmqha/client.pem"
"""The certificate and key that the clients present. The run supplies it only if the stack requires one."""
_presented = [Path(CERTIFICATE_FILE)]  # one element, which ``present_certificate`` replaces


def present_certificate(file: Path | None) -> None:
    """Take the client certificate from another file, in a process outside the stack. None restores the default."""
    _presented[0] = file or Path(CERTIFICATE_FILE)


def find_certificate() -> str | None:
    """Return the path of the client certificate, or None if there is none to present."""
    (file,) = _presented
    return str(file) if file.is_file() else None


def create_unverified_context() -> ssl.SSLContext:
    """Return a context that accepts any certificate: the stack's is for production host names, or for this run only."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if certificate := find_certificate():
        context.load_cert_chain(certificate)
    return context
