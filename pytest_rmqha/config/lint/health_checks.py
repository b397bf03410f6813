"""Finds HAProxy health checks that are certain to fail against RabbitMQ."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence

from pytest_rmqha.config.haproxy.binds import DEFAULT_MANAGEMENT_PORTS
from pytest_rmqha.config.haproxy.parser import DEFAULT_AMQP_PORTS, Section, read_sections
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding, make_finding

_API_PATH = re.compile(r"(/[^/?]+)*?/api/")
_PUBLIC_PATH = re.compile(
    r"/api/(?:auth|version|health/checks/(?:below-node-connection-limit|is-in-service|reached-target-cluster-size|"
    r"ready-to-serve-clients))\b"
)
"""API paths that need no login: those without ``is_authorized`` in RabbitMQ's rabbit_mgmt_wm_*.erl."""
_MATCHES = ("status", "rstatus", "string", "rstring", "hdr", "fhdr")
_CODES = re.compile(r"(\d+)(?:-(\d+))?", re.ASCII)


def check_httpchk_credentials(haproxy: ConfigFile, management: Iterable[int] = ()) -> Iterator[Finding]:
    """Report an ``option httpchk`` that calls the management API without credentials, and so gets status 401.

    ``management`` holds the brokers' management ports, since other services also have an ``/api/``.
    """
    port = re.compile(rf"\b({'|'.join(map(str, {*DEFAULT_MANAGEMENT_PORTS, *management}))})\b")
    for section in (section for section in read_sections(haproxy) if section.kind in ("backend", "listen")):
        httpchk = _find_httpchk(section)
        servers = [server.words for server in section.servers]
        if httpchk is None or not servers:
            continue
        lines = [httpchk, *section.find_all("http-check")]
        check_lines = [*servers, *(words for _, words in (*lines, *section.find_all("default-server")))]
        if not any(port.search(" ".join(words)) for words in check_lines):
            continue
        paths = [(number, word) for number, words in lines for word in words if _API_PATH.match(word)]
        has_login = any("authorization" in word.lower() for _, words in lines for word in words)
        expected = [words for _, words in lines if words[:2] == ["http-check", "expect"]]
        if paths and not has_login and not (expected and all(map(_accepts_401, expected))):
            number, path = paths[-1]
            if not _PUBLIC_PATH.search(path):
                text = f"httpchk requests {path} without credentials, so RabbitMQ answers 401 and every server is DOWN"
                yield make_finding(haproxy, number, text, "HAProxy manual, option httpchk")


def check_httpchk_port(haproxy: ConfigFile, amqp: Iterable[int] = ()) -> Iterator[Finding]:
    """Report an ``option httpchk`` that is sent to a default AMQP port or to one of the ports in ``amqp``."""
    amqp_ports = {*DEFAULT_AMQP_PORTS, *amqp}
    for section in (section for section in read_sections(haproxy) if section.kind in ("backend", "listen")):
        httpchk = _find_httpchk(section)
        connects = [word for _, line in section.find_all("http-check", "connect") for word in line]
        for server in section.servers:
            if "check" not in server.options or "healthcheck" in server.options:
                continue
            port = _find_port(connects) or _find_port(server.options) or server.address.rpartition(":")[2]
            if httpchk and port.isdecimal() and int(port) in amqp_ports:
                text = f"httpchk sends HTTP to the AMQP port {port}, so every server is DOWN"
                remedy = "set 'check port' to the management port"
                yield make_finding(haproxy, httpchk[0], f"{text}; {remedy}", "HAProxy manual, option httpchk")
                break


def _find_port(options: Sequence[str]) -> str:
    return next((value for key, value in reversed([*itertools.pairwise(options)]) if key == "port"), "")


def _find_httpchk(section: Section) -> tuple[int, list[str]] | None:
    """Return the ``option httpchk`` line if it is the last check option, which is the one that applies."""
    options = [(number, words) for number, words in section.find_all("option") if len(words) > 1]
    kinds = [(number, words) for number, words in options if words[1] == "httpchk" or words[1].endswith("-check")]
    return kinds[-1] if kinds and kinds[-1][1][1] == "httpchk" else None


def _accepts_401(expect: Sequence[str]) -> bool:
    """Return whether an ``http-check expect`` accepts status 401, or True if that is unknown."""
    at = next((number for number, word in enumerate(expect[:-1]) if word in _MATCHES), 0)
    kind, pattern = expect[at], expect[at + 1]
    if kind == "status":
        is_met = any(int(first) <= 401 <= int(last or first) for first, last in _CODES.findall(pattern))
    elif kind == "rstatus":
        try:
            is_met = re.search(pattern, "401") is not None
        except re.error:
            return True
    elif kind in ("string", "rstring"):
        is_met = False
    else:
        return True
    return is_met != (expect[at - 1] == "!")
