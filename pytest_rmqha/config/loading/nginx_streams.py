"""Finds the TCP ports that nginx forwards, and the ports behind each of them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.topology import ServiceEndpoint

_SERVER = re.compile(r"\bserver\s*\{([^{}]*)\}")
_UPSTREAM = re.compile(r"\bupstream\s+([^\s{]+)\s*\{([^{}]*)\}")
_LISTEN = re.compile(r"\blisten\s+(?:(\S+):)?(\d+)((?:\s[^;]*)?);")
_PASS = re.compile(r"\bproxy_pass\s+([^\s;]+)")
_TO_TLS = re.compile(r"\bproxy_ssl\s+on\b")


def find_forwarded(files: Sequence[ConfigFile], listeners: Sequence[ServiceEndpoint]) -> Iterator[ServiceEndpoint]:
    """Yield how clients reach each public port that leads to one of the brokers' ``listeners``."""
    text = re.sub(r"#.*", "", "\n".join(line for file in files for line in file.lines))
    upstreams = dict(_UPSTREAM.findall(text))
    for block in _SERVER.findall(text):
        targets = " ".join(upstreams.get(name, name) for name in _PASS.findall(block))
        ports = {int(port) for port in re.findall(r":(\d+)", targets)}
        for end in (one for one in listeners if one.port in ports):
            for host, port, options in _LISTEN.findall(block):
                if not host.startswith(LOOPBACK) and "udp" not in options.split():
                    yield ServiceEndpoint(
                        int(port), "ssl" in options.split() or (end.tls and not _TO_TLS.search(block))
                    )
