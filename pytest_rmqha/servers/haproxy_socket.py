"""Reads HAProxy's running state from a socket that it has open anyway."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from pytest_rmqha.backends.clients import haproxy
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.collect.processes import SOCKET_OWNER, read_processes
from pytest_rmqha.servers.collect.programs import HAPROXY
from pytest_rmqha.servers.collect.survey import Survey

PERL_CLIENT = r'$s = IO::Socket::UNIX->new(shift) or exit 1; print $s shift, "\n"; shutdown $s, 1; print <$s>'
REQUEST_SCRIPT = f"""
if command -v socat >/dev/null; then echo "$2" | socat -t 5 - "UNIX-CONNECT:$1"
else perl -MIO::Socket::UNIX -e '{PERL_CLIENT}' "$1" "$2"
fi
"""
"""Sends the command ``$2`` to the Unix socket ``$1`` with socat or Perl, and prints the answer."""
TEMPORARY_SUFFIX = re.compile(r"\.\d+\.tmp$")
"""HAProxy binds ``admin.sock.512.tmp`` and then renames it. The kernel keeps the first name."""
# The bits of srv_admin_state and srv_agent_state (HAProxy management guide, "show servers state").
FORCED_MAINTENANCE = 0x01
CONFIGURED_MAINTENANCE = 0x04
FORCED_DRAIN = 0x08
AGENT_CONFIGURED = 0x02


@dataclass(frozen=True)
class AdministrativeState:
    """What an operator can set over the socket, and what the same object gets when HAProxy starts."""

    current: str
    configured: str


@dataclass
class StatisticsSocket:
    """HAProxy's view of its frontends and servers. Each method raises ToolFailed if it does not answer."""

    host: Survey
    last_reading: haproxy.LastReading = field(default_factory=haproxy.LastReading, init=False, compare=False)

    def states(self) -> Mapping[str, str]:
        return self._read_column("status")

    def checks(self) -> Mapping[str, str]:
        return self._read_column("check_status")

    def addresses(self) -> Mapping[str, str]:
        return self._read_column("addr")

    def changing(self) -> frozenset[str]:
        return haproxy.parse_changing(self._request(self._path, "show stat", "pxname"))

    def read_frontends(self) -> Mapping[str, str]:
        """Return the status of each frontend, such as OPEN."""
        rows = csv.DictReader(io.StringIO(self._request(self._path, "show stat", "pxname")))
        return {row["pxname"]: row["status"] for row in rows if row["svname"] == "FRONTEND"}

    def read_administrative_states(self) -> dict[str, AdministrativeState]:
        """Return the states of "frontend NAME" and "server BACKEND/NAME", except for servers that an agent controls."""
        states = {}
        for name, status in self.read_frontends().items():
            current = "disabled" if status in ("STOP", "PAUSED") else "enabled"
            states[f"frontend {name}"] = AdministrativeState(current, "enabled")
        table = self._request(self._path, "show servers state", "be_id")
        for row in csv.DictReader(io.StringIO(table), delimiter=" "):
            if not int(row["srv_agent_state"]) & AGENT_CONFIGURED:
                states[f"server {row['be_name']}/{row['srv_name']}"] = _describe_server(row)
        return states

    def _read_column(self, column: str) -> Mapping[str, str]:
        text = self._request(self._path, "show stat", "pxname")
        self.last_reading.text = text
        return haproxy.parse(text, column)

    def _request(self, path: str, command: str, first_column: str) -> str:
        """Return the answer from its header on."""
        # The master process passes a command that begins with @1 to its worker.
        request = f"@1 {command}; quit" if "master" in path else command
        result = self.host.ssh.run("sh", "-c", REQUEST_SCRIPT, "sh", path, request, within=1.5)
        _, header, rest = result.out.partition(f"# {first_column}")
        if not header:
            raise ToolFailed(f"HAProxy on {self.host.name} did not answer “{command}” on {path}")
        return first_column + rest

    @cached_property
    def _path(self) -> str:
        """Find a socket of the stack's HAProxy, preferably one whose level is high enough to report addresses."""
        answering = []
        for path in self._list_sockets():
            try:
                addresses = haproxy.parse(self._request(path, "show stat", "pxname"), "addr")
            except ToolFailed:
                continue
            if any(addresses.values()):
                return path
            answering.append(path)
        if not answering:
            remedy = "add 'stats socket' to haproxy.cfg, and install socat or perl"
            raise ToolFailed(f"{self.host.name}: no statistics or master socket of HAProxy answers; {remedy}")
        return answering[0]

    def _list_sockets(self) -> list[str]:
        """Return the Unix sockets on which HAProxy's unit listens, the master's last."""
        unit = self.host.programs[HAPROXY].unit
        own_pids = {pid for pid, process in read_processes(self.host.ssh).items() if process.unit == unit}
        paths = set()
        for line in self.host.ssh.must("ss -Hxlp").splitlines():
            # u_str LISTEN 0 4096 /run/haproxy/admin.sock.512.tmp 20480 * 0 users:(("haproxy",pid=512,fd=7))
            path = line.split()[4]
            owners = {int(pid) for pid in SOCKET_OWNER.findall(line)}
            if path.startswith("/") and owners & own_pids:
                paths.add(TEMPORARY_SUFFIX.sub("", path))
        return sorted(paths, key=lambda path: ("master" in path, path))


def _describe_server(row: Mapping[str, str]) -> AdministrativeState:
    flags = int(row["srv_admin_state"])
    current = "ready"
    if flags & FORCED_MAINTENANCE:
        current = "maint"
    elif flags & FORCED_DRAIN:
        current = "drain"
    configured = "maint" if flags & CONFIGURED_MAINTENANCE else "ready"
    return AdministrativeState(
        current=f"state {current}, weight {row['srv_uweight']}",
        configured=f"state {configured}, weight {row['srv_iweight']}",
    )
