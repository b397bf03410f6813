"""Network faults on servers: nftables tables of the run's own, which no reboot keeps and which never match SSH."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.server import Server
from pytest_rmqha.stack.advertisements import match_advertisements

# The tables for a ServerFilter, for FirewallLinks, and for counting VRRP advertisements.
FILTER = "rmqha_fault"
LINKS = "rmqha_links"
COUNTER = "rmqha_counter"

# Chain priorities. A fault precedes the host's own firewall; a counter must see only what that has let through.
BEFORE_FIREWALL = -10
AFTER_FIREWALL = 1000

DELETE = "nft 'add table inet {table}; delete table inet {table}'"
"""Deletes a table. Adding it first makes the command succeed if there is none."""
CLOSE = "ss -K dst {address} dport = {port} >/dev/null || true"
"""Closes the connections to a port. The fault's probe decides whether that has worked."""
PACKET_COUNT = re.compile(r"packets (\d+)")
"""Matches in ``counter packets 12 bytes 720``."""

Rules = Sequence[tuple[str, str]]
"""Each rule is a hook ("input" or "output") and its text in the syntax of nftables."""


def render_table(table: str, rules: Rules, ssh_port: int) -> str:
    """Return a command that replaces the table in one transaction. Each chain accepts SSH before any other rule."""
    priority = AFTER_FIREWALL if table == COUNTER else BEFORE_FIREWALL
    chains = ""
    for hook, local_port in (("input", "dport"), ("output", "sport")):
        statements = [f"type filter hook {hook} priority {priority}", f"tcp {local_port} {ssh_port} accept"]
        statements += [rule for rule_hook, rule in rules if rule_hook == hook]
        body = "; ".join(statements)
        chains += f"chain {hook} {{ {body}; }}; "
    transaction = f"add table inet {table}; delete table inet {table}; table inet {table} {{ {chains}}}"
    return f"nft {shlex.quote(transaction)}"


def _install(server: Server, table: str, rules: Rules) -> None:
    """Replace the table under an undo timer. Raise ToolFailed unless its rules can be read back."""
    server.inject(table, render_table(table, rules, server.ssh.port), DELETE.format(table=table))
    listing = _list_table(server, table) or ""
    counting_rules = [rule for _, rule in rules if " counter " in rule]
    if listing.count(" counter ") != len(counting_rules):
        raise ToolFailed(f"the rules of {table} on {server} could not be read back")


def _remove(server: Server, table: str) -> None:
    if table in server.armed:
        server.heal(table, DELETE.format(table=table))


def _list_table(server: Server, table: str) -> str | None:
    """Return nft's listing of the table, or None if it does not exist."""
    output = server.ssh.must('nft list tables && { nft list table inet "$1" 2>/dev/null || true; }', table)
    return output if table in output else None


def _count_packets(server: Server, table: str) -> int | None:
    listing = _list_table(server, table)
    if listing is None:
        return None
    return sum(int(count) for count in PACKET_COUNT.findall(listing))


@contextlib.contextmanager
def counting_vrrp(server: Server, router: int | None = None) -> Iterator[Callable[[], int]]:
    """Count the advertisements that reach the server during the block. Yield a function that reads the count."""
    rules = [("input", f'{match} meta iifname != "lo" counter accept') for match in match_advertisements(router)]
    _install(server, COUNTER, rules)
    try:
        yield lambda: _count_packets(server, COUNTER) or 0
    finally:
        _remove(server, COUNTER)


@dataclass(frozen=True)
class ServerFilter:
    """Drops packets on one server."""

    server: Server

    def drop(self, rules: Rules) -> None:
        has_unknown_hook = any(hook not in ("input", "output") for hook, _ in rules)
        if not rules or has_unknown_hook or self.dropped() is not None:
            raise ToolFailed(f"expected input or output rules for {self.server}, and no earlier ones")
        _install(self.server, FILTER, [(hook, f"{match} counter drop") for hook, match in rules])

    def lift(self) -> None:
        _remove(self.server, FILTER)

    def dropped(self) -> int | None:
        """Return the number of dropped packets, or None if no rules are installed."""
        return _count_packets(self.server, FILTER)


@dataclass(frozen=True)
class LinkPath:
    """The way from one broker's host to the ports on which a peer accepts the cluster's traffic."""

    source: Server
    address: str
    epmd_port: int
    distribution_port: int

    @property
    def ports(self) -> str:
        return f"{{ {self.epmd_port}, {self.distribution_port} }}"

    @property
    def close_command(self) -> str:
        return CLOSE.format(address=self.address, port=self.distribution_port)


def make_path(source: Server, target: Server, address: str) -> LinkPath:
    epmd_port, distribution_port = target.survey.broker["cluster_ports"]
    return LinkPath(source, address, epmd_port, distribution_port)


@dataclass
class FirewallLinks:
    """Stands in for Toxiproxy. ``paths`` are keyed by the name of their link.

    A link that is closed resets its connections, and one with a ``timeout`` toxic drops their packets.
    """

    paths: Mapping[str, LinkPath]
    _closed: set[str] = field(default_factory=set)
    _toxics: dict[str, set[str]] = field(default_factory=dict)
    _installed: dict[str, Rules] = field(default_factory=dict)

    def read(self, name: str) -> Mapping[str, Any]:
        return {"enabled": name not in self._closed}

    def find_disturbed(self, names: Sequence[str]) -> set[str]:
        return {name for name in names if not self.read(name)["enabled"] or self.toxics(name)}

    def toxics(self, proxy: str) -> tuple[str, ...]:
        return tuple(self._toxics.get(proxy, ()))

    def enable(self, name: str, on: bool) -> None:
        if on:
            self._closed.discard(name)
        else:
            self._closed.add(name)
        self._apply(name)

    def close(self, names: Sequence[str]) -> None:
        """Block these links at the same time, and then close their established connections."""

        def disconnect(name: str) -> None:
            path = self.paths[name]
            path.source.change(path.close_command)

        self._closed.update(names)
        self._toxics = {name: toxics for name, toxics in self._toxics.items() if name not in names}
        with ThreadPoolExecutor(max_workers=len(names)) as pool:
            # Each list() waits for its step, so that no broker can reconnect before all rules are in place.
            list(pool.map(self._apply, names))
            list(pool.map(disconnect, names))

    def add_toxic(self, proxy: str, toxic: str, kind: str, stream: str, attributes: Mapping[str, Any]) -> None:
        if kind != "timeout":
            raise ToolFailed(
                f"the {stream} toxic {kind} {dict(attributes)} requires Toxiproxy, which servers do not have"
            )
        self._toxics.setdefault(proxy, set()).add(toxic)
        self._apply(proxy)

    def remove_toxic(self, proxy: str, toxic: str) -> None:
        self._toxics[proxy].discard(toxic)
        self._apply(proxy)

    def create(self, name: str, *, listen: str, upstream: str) -> None:
        raise ToolFailed(f"the proxy {name} from {listen} to {upstream} requires Toxiproxy, which servers do not have")

    def delete(self, name: str) -> None:
        self.enable(name, True)

    def _apply(self, name: str) -> None:
        """Update the table on the link's source host, which holds the rules of all links that start there."""
        server = self.paths[name].source
        with server.lock:
            rules: list[tuple[str, str]] = []
            for link, path in self.paths.items():
                if path.source is server:
                    rules += self._list_rules(link)
            if rules == self._installed.get(str(server), []):
                return
            self._installed[str(server)] = rules
            if rules:
                _install(server, LINKS, rules)
            else:
                _remove(server, LINKS)

    def _list_rules(self, name: str) -> Iterator[tuple[str, str]]:
        path = self.paths[name]
        matches = {
            "output": f"ip daddr {path.address} tcp dport {path.ports}",
            "input": f"ip saddr {path.address} tcp sport {path.ports}",
        }
        for hook, match in matches.items():
            if name in self._closed:
                yield hook, f"{match} tcp flags & rst == 0 counter reject with tcp reset"
            elif self._toxics.get(name):
                yield hook, f"{match} counter drop"
