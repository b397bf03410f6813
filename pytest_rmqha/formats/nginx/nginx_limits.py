"""Reads the limits with which nginx serves a client: its idle timeout, and the connections of a worker."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Sequence

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.nginx.nginx_routes import Directive, list_directives
from pytest_rmqha.formats.route import PortRoute

DEFAULT_WORKER_CONNECTIONS = 512
CONNECTIONS_PER_CLIENT = 2
"""The one to the broker counts too."""
DEFAULT_STREAM_SECONDS = 600
DEFAULT_HTTP_SECONDS = 60
_SECONDS = {"ms": 0.001, "s": 1, "": 1, "m": 60, "h": 3600, "d": 86400, "w": 7 * 86400}
_TIME_PART = re.compile(r"(\d+)(ms|[smhdw]|)")
"""Matches ``1h`` and ``30m`` in ``1h30m``."""


def read_worker_connections(files: Sequence[ConfigFile]) -> tuple[float, SourceLine | None]:
    """Return how many clients one worker serves, and the line that says so."""
    for directive in list_directives(files):
        match directive.words:
            case ["worker_connections", number] if number.isdecimal():
                return int(number) // CONNECTIONS_PER_CLIENT, _cite(directive)
    return DEFAULT_WORKER_CONNECTIONS // CONNECTIONS_PER_CLIENT, None


def read_idle_timeout(files: Sequence[ConfigFile], route: PortRoute) -> tuple[float, SourceLine | None]:
    """Return the seconds after which an idle client of the route is disconnected, and the line that says so."""
    directives = list_directives(files)
    server = next(block for block in directives if _binds(block, route))
    locations = [block for block in server.find_all("location") if block.words[-1] in route.paths]
    is_http = bool(server.find_all("location"))
    outer_blocks = [block for block in directives if block.words == ["http" if is_http else "stream"]]

    directive = _find_first([*locations, server, *outer_blocks], "proxy_read_timeout" if is_http else "proxy_timeout")
    if directive is None:
        return DEFAULT_HTTP_SECONDS if is_http else DEFAULT_STREAM_SECONDS, None
    parts = _TIME_PART.findall(directive.words[1])
    seconds = sum(int(amount) * _SECONDS[unit] for amount, unit in parts) if parts else math.inf
    return seconds, _cite(directive)


def _binds(block: Directive, route: PortRoute) -> bool:
    return any(listen.file is route.file and listen.line == route.line for listen in block.find_all("listen"))


def _find_first(blocks: Iterable[Directive], name: str) -> Directive | None:
    for block in blocks:
        if directives := block.find_all(name):
            return directives[-1]
    return None


def _cite(directive: Directive) -> SourceLine:
    return SourceLine(directive.file, directive.line, " ".join(directive.words))
