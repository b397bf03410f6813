"""Reads a page that is polled several times a second, on a connection that stays open.

Each new connection through the tunnel starts threads at both of its ends, and needs a further round trip.
"""

from __future__ import annotations

import base64
import contextlib
import weakref
from http.client import HTTPConnection
from typing import NamedTuple

from pytest_rmqha.backends.clients.debug_log import log_request
from pytest_rmqha.base import dialling


class Response(NamedTuple):
    status: int
    text: str
    is_last: bool  # whether the server has closed the connection after it


class _StackConnection(HTTPConnection):
    def connect(self) -> None:
        assert self.timeout is not None
        self.sock = dialling.connect(self.host, self.port, self.timeout)


class PolledPage:
    """One page of a member, behind basic authentication. Any thread may read it."""

    def __init__(self, host: str, port: int, path: str, *, login: tuple[str, str], timeout: float) -> None:
        self._host = host
        self._port = port
        self._path = path
        self._timeout = timeout
        credentials = base64.b64encode(":".join(login).encode()).decode()
        self._headers = {"Authorization": f"Basic {credentials}"}
        self._idle: list[HTTPConnection] = []
        weakref.finalize(self, _close_all, self._idle)

    def read(self) -> Response:
        """Return the page, or raise OSError or HTTPException."""
        log_request("GET", f"http://{self._host}:{self._port}{self._path}")
        if connection := self._take_idle():
            with contextlib.suppress(ConnectionError):  # the server may close an idle connection at any time
                response = self._request(connection)
                if not response.is_last:  # otherwise it may come from a process that a reload has replaced
                    return response
        return self._request(_StackConnection(self._host, self._port, self._timeout))

    def _take_idle(self) -> HTTPConnection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _request(self, connection: HTTPConnection) -> Response:
        """Send the request. Keep the connection for the next one, unless another is idle already."""
        try:
            connection.request("GET", self._path, headers=self._headers)
            with connection.getresponse() as answer:
                response = Response(answer.status, answer.read().decode(errors="replace"), answer.will_close)
        except BaseException:
            connection.close()
            raise

        if response.is_last or self._idle:
            connection.close()
        else:
            self._idle.append(connection)
        return response


def _close_all(connections: list[HTTPConnection]) -> None:
    for connection in connections:
        connection.close()
