"""Finds the TCP ports that nginx forwards, and the ports behind each of them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.model.topology import ServiceEndpoint

_SERVER = re.compile(r"\bserver\s*\{([^{}]*)\}")
"""Matches ``server { ... }`` without nested blocks, which leaves out HTTP servers with a ``location``."""
_UPSTREAM = re.compile(r"\bupstream\s+([^\s{]+)\s*\{([^{}]*)\}")
"""Matches ``upstream brokers { ... }``."""
_LISTEN = re.compile(r"\blisten\s+(?:(\S+):)?(\d+)((?:\s[^;]*)?);")
"""Matches ``listen 192.0.2.1:5671 ssl;``. The groups are the optional host, the port and the options."""
_PASS = re.compile(r"\bproxy_pass\s+([^\s;]+)")
"""Matches ``proxy_pass brokers`` and ``proxy_pass mq1:5672``."""
_TO_TLS = re.compile(r"\bproxy_ssl\s+on\b")
"""Matches ``proxy_ssl on``, with which nginx itself opens TLS to the broker."""
_PORT = re.compile(r":(\d+)")
"""Matches the port in ``mq1:5672``."""


def find_forwarded(files: Sequence[ConfigFile], listeners: Sequence[ServiceEndpoint]) -> Iterator[ServiceEndpoint]:
    """Yield how clients reach each public port that leads to one of the brokers' ``listeners``."""
    text = _join_without_comments(files)
    upstreams = dict(_UPSTREAM.findall(text))
    for server_block in _SERVER.findall(text):
        targets = " ".join(upstreams.get(name, name) for name in _PASS.findall(server_block))
        target_ports = {int(port) for port in _PORT.findall(targets)}
        for listener in listeners:
            if listener.port in target_ports:
                yield from _list_public_endpoints(server_block, listener)


def _join_without_comments(files: Sequence[ConfigFile]) -> str:
    lines = []
    for file in files:
        lines += [line.partition("#")[0] for line in file.lines]
    return "\n".join(lines)


def _list_public_endpoints(server_block: str, listener: ServiceEndpoint) -> Iterator[ServiceEndpoint]:
    passes_tls_through = listener.tls and not _TO_TLS.search(server_block)
    for host, port, option_text in _LISTEN.findall(server_block):
        options = option_text.split()
        if not host.startswith(LOOPBACK) and "udp" not in options:
            yield ServiceEndpoint(int(port), tls="ssl" in options or passes_tls_through)
