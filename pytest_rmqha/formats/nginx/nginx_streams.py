"""Finds the TCP ports that nginx forwards, and the ports behind each of them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.nginx.nginx_routes import read_nginx_routes
from pytest_rmqha.model.topology import ServiceEndpoint


def find_forwarded(files: Sequence[ConfigFile], listeners: Sequence[ServiceEndpoint]) -> Iterator[ServiceEndpoint]:
    """Yield how clients reach each public port that leads to one of the brokers' ``listeners``."""
    for route in read_nginx_routes(files):
        for listener in listeners:
            if any(server.port == listener.port for server in route.servers):
                yield ServiceEndpoint(route.port, tls=listener.tls if route.tls is None else route.tls)
