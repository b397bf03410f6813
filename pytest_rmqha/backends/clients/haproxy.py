"""Reads the state of HAProxy's servers from its CSV statistics page."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from http import HTTPStatus
from http.client import HTTPException
from typing import Protocol, TypeVar, runtime_checkable

from pytest_rmqha.backends.clients.polled_page import PolledPage
from pytest_rmqha.base.waiting import format_error, truncate
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.balancers import UNRESOLVED

T = TypeVar("T")

IGNORED = ("FRONTEND", "BACKEND")
COLUMNS = ("pxname", "svname", "status")
SERVER = "2"  # column "type": 0 frontend, 1 backend, 2 server, 3 listener (HAProxy management guide, 9.1)
CHANGING = re.compile(r"\w+ \d+/\d+")  # "UP 1/3" is going down, and "DOWN 1/2" is coming up
CHECK_STEP = re.compile(r".* at step (\d+)")  # "TCPCHK did not match content (regex) at step 6"

# The statistics page that the harness adds to each balancer.
STATS_PORT = 18888
STATS_URI = "/rmqha"
STATS_FILE = "/run/rmqha/statistics.cfg"


def render_stats_config(user: str, password: str) -> str:
    """Return an extra haproxy.cfg with the harness's own statistics page. ``addr`` needs ``stats show-legends``."""
    return f"""\
defaults
    mode http
    timeout connect 3s
    timeout client 5s
    timeout server 5s

frontend rmqha-statistics
    bind 0.0.0.0:{STATS_PORT}
    stats enable
    stats uri {STATS_URI}
    stats show-legends
    stats auth {user}:{password}
"""


def parse(text: str, column: str = "status") -> Mapping[str, str]:
    """Map each "backend/server" to its value in ``column``. Raise ToolFailed if the CSV is invalid or truncated.

    Values such as ``UP 1/2`` are reduced to their first word, except ``MAINT (resolution)``, which means that the
    server's name did not resolve. "check_status" is the result of the last health check, without the ``*`` that marks
    one in progress; it is empty without a check. "addr" is ``address:port`` if the page shows legends.
    """
    return {server: _normalise_state(value) for server, value in _parse_column(text, column).items()}


def parse_changing(text: str) -> frozenset[str]:
    """Return each "backend/server" that is on its way up or down."""
    return frozenset(server for server, status in _parse_column(text, "status").items() if CHANGING.match(status))


def _parse_column(text: str, column: str) -> Mapping[str, str]:
    rows = csv.DictReader(io.StringIO(text.removeprefix("# ")))
    states = {}
    try:
        if not {*COLUMNS, column} <= set(rows.fieldnames or ()):
            excerpt = truncate(text.strip(), 120) or "nothing"
            raise ToolFailed(f"expected HAProxy statistics as CSV, got {excerpt!r}")
        for row in rows:
            if row["svname"] in IGNORED or row.get("type", SERVER) != SERVER:
                continue
            server = f"{row['pxname']}/{row['svname']}"
            if not row["status"]:
                raise ToolFailed(f"the HAProxy statistics are truncated at {server}")
            states[server] = row.get(column) or ""
    except csv.Error as error:
        raise ToolFailed(f"expected HAProxy statistics as CSV, got {truncate(text.strip(), 120)!r}: {error}") from error
    return states


def _normalise_state(state: str) -> str:
    if state == UNRESOLVED:
        return state
    return state.removeprefix("* ").split(" ")[0]


class LastReading:
    """The statistics that were read last. They say why a server is DOWN, wherever HAProxy sends its log."""

    def __init__(self) -> None:
        self.text = ""

    def describe_check(self, server: str) -> dict[str, str]:
        """Return the address of a "backend/server", the result of its last check, and the step that failed.

        The result is one of HAProxy's fixed phrases. Its free text is left out, because that can quote the check.
        """
        text = self.text  # another thread may replace it
        step = CHECK_STEP.match(_parse_column(text, "last_chk")[server])
        return {
            "address": _parse_column(text, "addr")[server],
            "check": _parse_column(text, "check_desc")[server],
            "step": step[1] if step else "",
        }


@runtime_checkable
class KeepsLastReading(Protocol):
    @property
    def last_reading(self) -> LastReading: ...


@dataclass(frozen=True)
class StatisticsPage:
    """The statistics page of one balancer. A frozen HAProxy causes ToolFailed after ``timeout`` seconds."""

    host: str
    user: str
    password: str
    port: int = 8888
    uri: str = "/haproxy-stats"
    timeout: float = 1.5
    last_reading: LastReading = field(default_factory=LastReading, init=False, repr=False, compare=False)

    def states(self) -> Mapping[str, str]:
        return self._read_column("status")

    def checks(self) -> Mapping[str, str]:
        return self._read_column("check_status")

    def addresses(self) -> Mapping[str, str]:
        return self._read_column("addr")

    def changing(self) -> frozenset[str]:
        return self._read(parse_changing)

    @cached_property
    def _page(self) -> PolledPage:
        login = (self.user, self.password)
        return PolledPage(self.host, self.port, f"{self.uri};csv", login=login, timeout=self.timeout)

    def _read_column(self, column: str) -> Mapping[str, str]:
        return self._read(lambda text: parse(text, column))

    def _read(self, parse_page: Callable[[str], T]) -> T:
        try:
            response = self._page.read()
        except (OSError, HTTPException) as error:
            raise ToolFailed(f"statistics page of {self.host}: {format_error(error)}") from error
        if response.status != HTTPStatus.OK:
            raise ToolFailed(f"statistics page of {self.host}: HTTP {response.status}")
        self.last_reading.text = response.text
        try:
            return parse_page(response.text)
        except ToolFailed as error:
            raise ToolFailed(f"statistics page of {self.host}: {error}") from error
