"""Sends HTTP requests to the members of a run.

Proxy variables are ignored, because a proxy cannot reach the members. Certificates are not verified, because they are
issued for the names of real hosts.
"""

from __future__ import annotations

from typing import Any

import requests


def is_refusal(error: BaseException | None) -> bool:
    """Return whether a request failed because the connection was refused, rather than hanging or breaking."""
    while error is not None and not isinstance(error, ConnectionRefusedError):
        error = error.__cause__ or error.__context__
    return error is not None


def request(method: str, url: str, **options: Any) -> requests.Response:
    """Send a request on a new connection. ``options`` must include a ``timeout``."""
    with requests.Session() as session:
        session.trust_env = session.verify = False
        return session.request(method, url, **options)
