"""Reads single lines of haproxy.cfg for the diagnosis rules."""

from __future__ import annotations

from pytest_rmqha.formats.haproxy.binds import NO_TCP_PORT
from pytest_rmqha.formats.haproxy.parser import get_word, parse_duration
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK

SERVER = r"\s*server(-template)?\s"  # server mq1 mq1:5672


def is_remote(line: str) -> bool:
    """Return whether the line concerns a server on another host, unlike an error page or the next proxy in a chain."""
    if get_word(line.split(), 0) != "server":
        return True  # default-server and server-template count as remote
    address = get_server_address(line)
    is_on_balancer = address.startswith(LOOPBACK) or NO_TCP_PORT.match(address)
    return not is_on_balancer


def get_server_address(line: str) -> str:
    """Return the address in ``server NAME ADDRESS``."""
    return get_word(line.split(), 2)


def parse_timeout(line: str) -> float | None:
    """Return the seconds in ``timeout NAME DURATION``, or None if the duration is invalid."""
    return parse_duration(get_word(line.split(), 2))
