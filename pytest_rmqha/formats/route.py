"""Describes one way through a proxy, from a port that clients dial to the servers of one backend."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine


@dataclass(frozen=True, kw_only=True)
class RouteServer:
    """A server at the end of a route. ``port`` is None if the files do not show it."""

    host: str
    port: int | None
    file: ConfigFile
    line: int
    is_checked: bool = True
    sends_proxy: bool = False


@dataclass(frozen=True, kw_only=True)
class PortRoute:
    """A port has one route for each backend that its rules can select. ``line`` is the one that binds the port."""

    file: ConfigFile
    line: int
    host: str
    port: int
    servers: tuple[RouteServer, ...] = ()
    tls: bool | None = None
    """Whether clients use TLS. None if their bytes reach the server as they are, so that its listener decides."""
    expects_proxy: bool = False
    requires_certificate: bool = False
    tls13_line: int = 0
    """The line that makes the proxy refuse TLS 1.2, if any."""
    blocked_by: SourceLine | None = None
    """A line that keeps every client from its servers, such as one of those that give them all ``weight 0``."""
    is_selective: bool = False
    """Whether a rule may turn a test client away, or send it elsewhere."""
    is_in_range: bool = False
    paths: tuple[str, ...] = ()
    """The HTTP paths that select this route."""
    server_name: str = ""
    """A host name that selects this route, in a TLS handshake or an HTTP request."""

    @property
    def where(self) -> str:
        return self.file.where(self.line)
