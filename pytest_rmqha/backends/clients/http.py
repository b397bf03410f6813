"""Sends HTTP requests to the members of a run.

Proxy variables are ignored, because a proxy cannot reach the members. Certificates are not verified, because they are
issued for the names of real hosts.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import quote, urlsplit

import requests
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPSConnection
from urllib3.connectionpool import HTTPConnectionPool, HTTPSConnectionPool

from pytest_rmqha.backends.clients.debug_log import log_request
from pytest_rmqha.base import dialling
from pytest_rmqha.client.amqp.tls import find_certificate

NO_RESPONSE = "no response in time"


class _TrustedConnection(HTTPSConnection):
    """A connection of which urllib3 does not warn. A filter would also hide the warnings about the user's requests."""

    def connect(self) -> None:
        super().connect()
        self.is_verified = True


class _TrustedPool(HTTPSConnectionPool):
    ConnectionCls = _TrustedConnection


def _create_adapter() -> HTTPAdapter:
    adapter = HTTPAdapter()
    adapter.poolmanager.pool_classes_by_scheme = {"http": HTTPConnectionPool, "https": _TrustedPool}
    return adapter


def is_refusal(error: BaseException | None) -> bool:
    """Return whether a request failed because the connection was refused, rather than hanging or breaking."""
    while error is not None:
        if isinstance(error, ConnectionRefusedError):
            return True
        error = error.__cause__ or error.__context__
    return False


def describe_failure(error: requests.RequestException) -> str:
    """Say why a request failed. The library's own message has the names of classes and a tunnel's address."""
    if isinstance(error, requests.ReadTimeout):
        return NO_RESPONSE
    if isinstance(error, requests.ConnectTimeout):
        return "no connection in time"
    return "connection refused" if is_refusal(error) else "the connection failed"


def locate(host: str, port: int, timeout: float) -> tuple[str, int]:
    """Return the address for one request, and fail as requests itself would."""
    try:
        return dialling.locate(host, port, timeout)
    except TimeoutError as error:
        raise requests.ConnectTimeout(str(error)) from error
    except OSError as error:
        raise requests.ConnectionError(str(error)) from error


def request(method: str, url: str, *, timeout: float | tuple[float, float], **options: Any) -> requests.Response:
    """Send a request on a new connection. Redirects are not followed, because they may lead out of the stack."""
    log_request(method, url)
    parts = urlsplit(url)
    connect_timeout = timeout[0] if isinstance(timeout, tuple) else timeout
    host, port = locate(str(parts.hostname), parts.port or 80, connect_timeout)
    local_url = parts._replace(netloc=f"{host}:{port}").geturl()
    with requests.Session() as session:
        session.trust_env = False
        session.verify = False
        session.mount("https://", _create_adapter())
        session.cert = find_certificate()
        headers = {"Host": parts.netloc}
        return session.request(method, local_url, timeout=timeout, headers=headers, allow_redirects=False, **options)


def percent_encode(text: str, *, keep: str = "") -> str:
    """Encode text as in a URL, except for the characters in ``keep``."""
    return quote(text, safe=keep)
