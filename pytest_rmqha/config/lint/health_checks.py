"""What haproxy's own checks ask of the brokers, where the answer is known before anything starts. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence

from pytest_rmqha.config.haproxy.parser import USUAL_AMQP, Section, sections_in
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding, about

USUAL_MANAGEMENT = (15672, 15671)
_OF_THE_API = re.compile(r"(/[^/?]+)*?/api/")
_OPEN_TO_ALL = re.compile(
    r"/api/(?:auth|version|health/checks/(?:below-node-connection-limit|is-in-service|reached-target-cluster-size|"
    r"ready-to-serve-clients))\b"
)
"""Paths without ``is_authorized`` in RabbitMQ's rabbit_mgmt_wm_*.erl."""
_MATCHES = ("status", "rstatus", "string", "rstring", "hdr", "fhdr")
_CODES = re.compile(r"(\d+)(?:-(\d+))?", re.ASCII)


def logins_said(haproxy: ConfigFile, management: Iterable[int] = ()) -> Iterator[Finding]:
    """``option httpchk`` that asks the management without a login: it answers 401, and 2xx or 3xx are needed.

    ``management``: the brokers' own ports of it. Others have an ``/api/``, too.
    """
    port = re.compile(rf"\b({'|'.join(map(str, {*USUAL_MANAGEMENT, *management}))})\b")
    for section in (section for section in sections_in(haproxy) if section.kind in ("backend", "listen")):
        asks = _by_http(section)
        servers = [server.words for server in section.servers]
        if asks is None or not servers:
            continue
        lines = [asks, *section.all_stated("http-check")]
        asked = [*servers, *(words for _, words in (*lines, *section.all_stated("default-server")))]
        if not any(port.search(" ".join(words)) for words in asked):
            continue
        paths = [(number, word) for number, words in lines for word in words if _OF_THE_API.match(word)]
        has_login = any("authorization" in word.lower() for _, words in lines for word in words)
        expected = [words for _, words in lines if words[:2] == ["http-check", "expect"]]
        if paths and not has_login and not (expected and all(map(_takes_401, expected))):
            number, path = paths[-1]
            if not _OPEN_TO_ALL.search(path):
                text = f"httpchk asks {path} without a login: RabbitMQ answers 401, and every server is DOWN"
                yield about(haproxy, number, text, "haproxy's manual, option httpchk")


def protocols_said(haproxy: ConfigFile, amqp: Iterable[int] = ()) -> Iterator[Finding]:
    """``option httpchk`` at a port where the brokers speak AMQP: they answer with their own header, which is no HTTP.

    ``amqp``: the brokers' own ports of it.
    """
    spoken = {*USUAL_AMQP, *amqp}
    for section in (section for section in sections_in(haproxy) if section.kind in ("backend", "listen")):
        asks = _by_http(section)
        connects = [word for _, line in section.all_stated("http-check", "connect") for word in line]
        for server in section.servers:
            if "check" not in server.options or "healthcheck" in server.options:
                continue
            port = _port(connects) or _port(server.options) or server.address.rpartition(":")[2]
            if asks and port.isdecimal() and int(port) in spoken:
                text = f"httpchk speaks HTTP to port {port}, where RabbitMQ speaks AMQP, and every server is DOWN"
                yield about(
                    haproxy,
                    asks[0],
                    f"{text}: state 'check port' of the management",
                    "haproxy's manual, option httpchk",
                )
                break


def _port(options: Sequence[str]) -> str:
    """What the last ``port`` says."""
    return next((value for key, value in reversed([*itertools.pairwise(options)]) if key == "port"), "")


def _by_http(section: Section) -> tuple[int, list[str]] | None:
    """The ``option httpchk``, if it is the last kind of check that is stated: that one is made."""
    kinds = [(number, words) for number, words in section.all_stated("option") if _names_a_check(words)]
    return kinds[-1] if kinds and kinds[-1][1][1] == "httpchk" else None


def _takes_401(expect: Sequence[str]) -> bool:
    """Whether an ``http-check expect`` is content with that answer; also where only a try could tell."""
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


def _names_a_check(words: Sequence[str]) -> bool:
    return len(words) > 1 and (words[1] == "httpchk" or words[1].endswith("-check"))
