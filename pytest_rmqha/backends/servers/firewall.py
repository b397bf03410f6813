"""Network faults on servers: nftables tables of the run's own, which no reboot keeps and which never match SSH."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.backends.servers.server import Server
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.vip import match_advertisements

FILTER, LINKS, COUNTER = "rmqha_fault", "rmqha_links", "rmqha_counter"
DELETE = "nft 'add table inet {table}; delete table inet {table}'"
CLOSE = "ss -K dst {address} dport = {port} >/dev/null || true"  # the probe decides
Rules = Sequence[tuple[str, str]]


def render_table(table: str, rules: Rules, ssh_port: int) -> str:
    """Return a command that replaces the table in one transaction. A rule is a hook and a statement."""
    chains, priority = (
        [],
        1000 if table == COUNTER else -10,
    )  # a counter must see only what the firewall has let through
    for hook, end in (("input", "dport"), ("output", "sport")):
        body = "".join(f"{rule}; " for where, rule in rules if where == hook)
        chains.append(
            f"chain {hook} {{ type filter hook {hook} priority {priority}; tcp {end} {ssh_port} accept; {body}}}; "
        )
    return "nft " + shlex.quote(
        f"add table inet {table}; delete table inet {table}; table inet {table} {{ {''.join(chains)}}}"
    )


def _install(server: Server, table: str, rules: Rules) -> None:
    server.inject(table, render_table(table, rules, server.ssh.port), DELETE.format(table=table))
    if (_list_table(server, table) or "").count(" counter ") != sum(" counter " in rule for _, rule in rules):
        raise ToolFailed(f"the rules of {table} on {server} could not be read back")


def _remove(server: Server, table: str) -> None:
    if table in server.armed:
        server.heal(table, DELETE.format(table=table))


def _list_table(server: Server, table: str) -> str | None:
    output = server.ssh.must('nft list tables && { nft list table inet "$1" 2>/dev/null || true; }', table)
    return output if table in output else None


def _count_packets(server: Server, table: str) -> int | None:
    listed = _list_table(server, table)
    return None if listed is None else sum(map(int, re.findall(r"packets (\d+)", listed)))


@contextlib.contextmanager
def counting_vrrp(server: Server, router: int | None = None) -> Iterator[Callable[[], int]]:
    rules = [("input", f'{match} meta iifname != "lo" counter accept') for match in match_advertisements(router)]
    _install(server, COUNTER, rules)
    try:
        yield lambda: _count_packets(server, COUNTER) or 0
    finally:
        _remove(server, COUNTER)


@dataclass(frozen=True)
class ServerFilter:
    server: Server

    def drop(self, rules: Rules) -> None:
        if not rules or any(hook not in ("input", "output") for hook, _ in rules) or self.dropped() is not None:
            raise ToolFailed(f"expected input or output rules for {self.server}, and no earlier ones")
        _install(self.server, FILTER, [(hook, f"{match} counter drop") for hook, match in rules])

    def lift(self) -> None:
        _remove(self.server, FILTER)

    def dropped(self) -> int | None:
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

    def toxics(self, proxy: str) -> tuple[str, ...]:
        return tuple(self._toxics.get(proxy, ()))

    def enable(self, name: str, on: bool) -> None:
        (self._closed.discard if on else self._closed.add)(name)
        self._apply(name)

    def close(self, names: Sequence[str]) -> None:
        def disconnect(name: str) -> None:
            path = self.paths[name]
            path.source.change(path.close_command)

        self._closed.update(names)
        self._toxics = {name: toxics for name, toxics in self._toxics.items() if name not in names}
        with ThreadPoolExecutor(max_workers=len(names)) as pool:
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
