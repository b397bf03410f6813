"""Records everything on the servers that is not a run's, so that its end can be compared with its beginning."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.servers.collect.definitions import Definitions, export_definitions
from pytest_rmqha.servers.collect.processes import Unit, read_units
from pytest_rmqha.servers.collect.programs import HAPROXY
from pytest_rmqha.servers.collect.survey import on_each, survey_host
from pytest_rmqha.servers.haproxy_socket import AdministrativeState
from pytest_rmqha.servers.safety.footprint.foreign_queues import Entry, read_foreign_queues
from pytest_rmqha.servers.safety.footprint.startability import find_started_on_demand
from pytest_rmqha.servers.server import TIMER, Server

ADDRESSES = r"""addresses=$(ip -o addr show scope global) || exit 1
echo "$addresses" | awk '!/ (dynamic|temporary) / {sub(/\/.*/, "", $4); print $4}'
"""
"""Prints the host's permanent global addresses, without their prefix lengths."""
RUNNING_UNITS = "systemctl list-units --plain --no-legend --type=service --state=running"
NFTABLES = "nft --stateless list ruleset"
IPTABLES = r"""
for tool in iptables ip6tables; do
  for save in $tool-save $tool-legacy-save; do
    # Without this test, the legacy tool would load its kernel modules.
    case $save in *legacy*) grep -qs . /proc/net/${tool%tables}_tables_names || continue ;; esac
    command -v $save >/dev/null || continue
    [ $tool = iptables ] || [ -e /proc/net/if_inet6 ] || continue # the kernel has no IPv6
    # The nf_tables variant may fail on rules that nft has made. Then nft shows them.
    rules=$($save) || $save --version | grep -q nf_tables || exit 1
    printf '%s\n' "$rules" | sed "s/^\*/*$save /"
  done
done
"""
"""Prints the rules of every variant of iptables, with the name of the tool in the heading of each table.

nft does not show the options of iptables' extensions, nor the rules of its legacy variant.
"""
NOT_COMPARED_TABLE = re.compile(r"table \w+ (?:rmqha_\w+|keepalived)$")
"""Matches ``table inet rmqha_links``. The audit covers the run's own tables, and keepalived's follows the VIP."""
IPTABLES_COUNTERS = re.compile(r" \[\d+:\d+\]$")
"""Matches in ``:INPUT DROP [12:720]``."""
Firewall = Mapping[str, Sequence[str]]
"""The lines of each chain or set. The order of tables may differ from boot to boot, and has no meaning."""


@dataclass(frozen=True, kw_only=True)
class HostState:
    """The addresses, running units, firewall rules, administrative HAProxy states and versions of one host."""

    addresses: frozenset[str]
    units: Mapping[str, Unit]
    firewall: Firewall
    haproxy: Mapping[str, AdministrativeState]
    versions: Mapping[str, str] = field(default_factory=dict)
    on_demand: frozenset[str] = frozenset()
    """The units that run only while they are needed, so that they come and go."""


@dataclass(frozen=True)
class ForeignState:
    """The state of the cluster, and of its ``hosts`` by name. It holds password hashes, so it is never saved."""

    definitions: Definitions
    queues: Sequence[Entry]
    hosts: Mapping[str, HostState]


def read_foreign_state(servers: Sequence[Server]) -> ForeignState:
    """Return the current state. Raise UserInputError or ToolFailed if any part cannot be read."""
    broker = next(server.survey for server in servers if server.survey.broker)
    states = on_each(servers, _read_host)
    hosts = {str(server): state for server, state in zip(servers, states, strict=True)}
    return ForeignState(export_definitions(broker.ssh), read_foreign_queues(broker.evaluate), hosts)


def _read_host(server: Server) -> HostState:
    ssh = server.ssh
    running = [line.split()[0] for line in ssh.must(RUNNING_UNITS).splitlines()]
    units = read_units(ssh, [name for name in running if not name.startswith(TIMER)])
    not_enabled = [unit for unit in units if unit.file_state != "enabled"]
    tasks = {unit.name for unit in not_enabled if unit.is_oneshot}
    host = survey_host(ssh)
    return HostState(
        versions={"the system": host.system, **host.versions},
        addresses=frozenset(ssh.must(ADDRESSES).split()),
        units={unit.name: unit for unit in units},
        on_demand=frozenset(tasks | find_started_on_demand(ssh, not_enabled)),
        firewall=parse_nftables(ssh.must(NFTABLES)) | parse_iptables(ssh.must(IPTABLES)),
        haproxy=server.haproxy.read_administrative_states() if HAPROXY in server.survey.programs else {},
    )


def parse_nftables(ruleset: str) -> dict[str, list[str]]:
    """Return the lines of each chain or set in the output of ``NFTABLES``."""
    chains: dict[str, list[str]] = {}
    table = ""
    chain = ""
    for line in ruleset.splitlines():
        text = line.strip()
        is_heading = not line.startswith("\t\t") and " {" in text  # rules are indented twice, and headings once
        has_content = text not in ("", "}") and not text.startswith("#")
        if line.startswith("table "):  # table inet filter {
            table = text.partition(" {")[0]
            chain = ""
        elif is_heading:  # chain input {
            chain = text.partition(" {")[0]
        elif has_content and not NOT_COMPARED_TABLE.match(table):
            chains.setdefault(f"{table} {chain}".strip(), []).append(text)
    return {name: lines for name, lines in chains.items() if not _only_accepts(lines)}


def _only_accepts(lines: Sequence[str]) -> bool:
    """Return whether this is an empty base chain that accepts everything. One appears with any use of iptables."""
    return len(lines) == 1 and lines[0].startswith("type ") and lines[0].endswith("policy accept;")


def parse_iptables(saved: str) -> dict[str, list[str]]:
    """Return the rules of each chain in the output of ``IPTABLES``."""
    chains: dict[str, list[str]] = {}
    table = ""
    for line in saved.splitlines():
        text = IPTABLES_COUNTERS.sub("", line)
        if text.startswith("*"):  # *iptables-save filter
            table = text.removeprefix("*")
        elif text.startswith("-A "):  # -A INPUT -j DROP
            chain = text.split()[1]
            chains.setdefault(f"{table} {chain}", []).append(text)
        elif text.startswith(":") and text.endswith(" DROP"):  # :INPUT DROP
            chain = text.removeprefix(":").split()[0]
            chains.setdefault(f"{table} {chain}", []).append("policy DROP")
    return chains
