"""Finds HAProxy health checks that are certain to fail against RabbitMQ."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence

from pytest_rmqha.config.haproxy.binds import DEFAULT_MANAGEMENT_PORTS
from pytest_rmqha.config.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    Directive,
    Section,
    find_option_value,
    get_word,
    mentions_port,
    read_sections,
)
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding, make_finding

SOURCE = "HAProxy manual, option httpchk"
UNAUTHORIZED = 401

_API_PATH = re.compile(r"(/[^/?]+)*?/api/")
"""Matches ``/api/``, also after a path prefix as in ``/rabbitmq/api/``."""
_PUBLIC_PATH = re.compile(
    r"/api/(?:auth|version|health/checks/(?:below-node-connection-limit|is-in-service|reached-target-cluster-size|"
    r"ready-to-serve-clients))\b"
)
"""Matches paths that need no login, such as ``/api/version``: no ``is_authorized`` in their rabbit_mgmt_wm_*.erl."""
_MATCH_KINDS = ("status", "rstatus", "string", "rstring", "hdr", "fhdr")
_STATUS_RANGE = re.compile(r"(\d+)(?:-(\d+))?", re.ASCII)
"""Matches each item of ``200,300-399``."""


def check_httpchk_credentials(haproxy: ConfigFile, management: Iterable[int] = ()) -> Iterator[Finding]:
    """Report an ``option httpchk`` that calls the management API without credentials, and so gets status 401.

    ``management`` holds the brokers' management ports, since other services also have an ``/api/``.
    """
    ports = {*DEFAULT_MANAGEMENT_PORTS, *management}
    for section, httpchk in _find_http_checks(haproxy):
        directives = [httpchk, *section.find_all("http-check")]
        if not _checks_port(section, directives, ports):
            continue
        request = _find_last_api_request(directives)
        if request is None or _sends_credentials(directives) or _tolerates_401(section):
            continue
        number, path = request
        if not _PUBLIC_PATH.search(path):
            text = f"httpchk requests {path} without credentials, so RabbitMQ answers 401 and every server is DOWN"
            yield make_finding(haproxy, number, text, SOURCE)


def check_httpchk_port(haproxy: ConfigFile, amqp: Iterable[int] = ()) -> Iterator[Finding]:
    """Report an ``option httpchk`` that is sent to a default AMQP port or to one of the ports in ``amqp``."""
    amqp_ports = {*DEFAULT_AMQP_PORTS, *amqp}
    for section, httpchk in _find_http_checks(haproxy):
        for port in _list_check_ports(section):
            if port.isdecimal() and int(port) in amqp_ports:
                text = f"httpchk sends HTTP to the AMQP port {port}, so every server is DOWN"
                remedy = "set 'check port' to the management port"
                yield make_finding(haproxy, httpchk.number, f"{text}; {remedy}", SOURCE)
                break


def _find_http_checks(haproxy: ConfigFile) -> Iterator[tuple[Section, Directive]]:
    """Yield each backend whose servers are checked over HTTP, with its ``option httpchk`` line."""
    for section in read_sections(haproxy):
        if not section.is_backend or not section.servers:
            continue
        httpchk = None
        for option in section.find_all("option"):
            name = get_word(option.words, 1)
            if name == "httpchk":
                httpchk = option
            elif name.endswith("-check"):  # only the last kind of check applies
                httpchk = None
        if httpchk:
            yield section, httpchk


def _list_check_ports(section: Section) -> Iterator[str]:
    """Yield the port on which each server gets the section's check."""
    connect_options = []
    for directive in section.find_all("http-check", "connect"):
        connect_options += directive.words
    connect_port = find_option_value(connect_options, "port")

    for server in section.servers:
        if "check" in server.options and "healthcheck" not in server.options:
            traffic_port = server.address.rpartition(":")[2]
            yield connect_port or server.value_of("port") or traffic_port


def _checks_port(section: Section, directives: Sequence[Directive], ports: Iterable[int]) -> bool:
    """Return whether the servers or their check name one of the ports."""
    lines = [server.words for server in section.servers]
    lines += [directive.words for directive in (*directives, *section.find_all("default-server"))]
    return mentions_port(lines, ports)


def _find_last_api_request(directives: Sequence[Directive]) -> tuple[int, str] | None:
    """Return the line number and path of the last request to the management API."""
    for directive in reversed(directives):
        for word in reversed(directive.words):
            if _API_PATH.match(word):
                return directive.number, word
    return None


def _sends_credentials(directives: Sequence[Directive]) -> bool:
    return any("authorization" in " ".join(directive.words).lower() for directive in directives)


def _tolerates_401(section: Section) -> bool:
    expectations = section.find_all("http-check", "expect")
    return bool(expectations) and all(_accepts_401(expectation.words) for expectation in expectations)


def _accepts_401(expect: Sequence[str]) -> bool:
    """Return whether ``http-check expect [!] KIND PATTERN`` accepts status 401, or True if that is unknown."""
    for index, (kind, pattern) in enumerate(itertools.pairwise(expect)):
        if kind not in _MATCH_KINDS:
            continue
        is_match = _matches_401(kind, pattern)
        if is_match is None:
            return True
        is_negated = expect[index - 1] == "!"
        return not is_match if is_negated else is_match
    return True


def _matches_401(kind: str, pattern: str) -> bool | None:
    """Return whether the pattern matches RabbitMQ's 401 response, or None if that is unknown."""
    if kind == "status":
        return any(int(first) <= UNAUTHORIZED <= int(last or first) for first, last in _STATUS_RANGE.findall(pattern))
    if kind == "rstatus":
        try:
            return re.search(pattern, str(UNAUTHORIZED)) is not None
        except re.error:
            return None
    if kind in ("string", "rstring"):
        return False
    return None
