"""The TLS settings of the test clients."""

from __future__ import annotations

import ssl


def create_unverified_context() -> ssl.SSLContext:
    """Return a context that accepts any certificate, because it is issued for production host names or for this run only."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
