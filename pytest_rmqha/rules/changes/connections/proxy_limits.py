"""Finds the limits on connections, and the proxies' idle timeouts, that a change cuts to a tenth.

The new limit of a proxy or a broker is compared with what the whole deployed stack admits. Lowering a limit that
another one has always hidden takes nothing away.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine, find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.binds import Listener, iter_paths
from pytest_rmqha.formats.haproxy.parser import Section, read_sections
from pytest_rmqha.formats.haproxy.timeouts import list_path_timeouts
from pytest_rmqha.formats.nginx.nginx_limits import read_idle_timeout, read_worker_connections
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.messaging_listeners import AMQP
from pytest_rmqha.formats.route import PortRoute
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.rules.capacity.haproxy import HaproxyLimits
from pytest_rmqha.rules.capacity.limits import Limit, count_clients, iter_decisive_lines
from pytest_rmqha.rules.capacity.rabbitmq import read_node_limit
from pytest_rmqha.rules.changes.connections.cuts import GENEROUS_CONNECTIONS, format_number, format_time, is_cut
from pytest_rmqha.rules.changes.connections.entrances import (
    Entrance,
    list_proxy_entrances,
    map_listeners,
    quote_own_line,
)
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, compare_proxies
from pytest_rmqha.rules.changes.revision import Revision, quote_line

GENEROUS_IDLE_SECONDS = 120
"""Twice RabbitMQ's default heartbeat."""


class _Value(NamedTuple):
    amount: float
    line: QuotedLine | None = None


class _Cut(NamedTuple):
    """A limit that is cut on some ports."""

    ports: str
    old: _Value
    new: _Value


@dataclass(frozen=True)
class _Proxy:
    files: Configuration
    service: str

    @cached_property
    def entrances(self) -> list[Entrance]:
        return list_proxy_entrances(self.files, self.service, map_listeners(self.files))

    @cached_property
    def _sections(self) -> list[Section]:
        """HAProxy's. Another program has none."""
        member = get_member(self.files.balancers.get(self.service, ()))
        config = find_haproxy_config(member)
        return read_sections(config, member.environment) if config else []

    def count_own_clients(self, entrance: Entrance) -> _Value:
        return self._count_clients(entrance, {})

    def count_clients_with_brokers(self, entrance: Entrance) -> _Value:
        return self._count_clients(entrance, _read_node_limits(self.files) if entrance.protocol == AMQP else {})

    def _count_clients(self, entrance: Entrance, broker_limits: Mapping[str, Limit]) -> _Value:
        route = _get_route(entrance)
        frontend = self._find_frontend(route)
        if frontend is None:
            return _quote_value(*read_worker_connections(self.files.members[self.service]))
        limits = HaproxyLimits(
            file=route.file,
            sections=self._sections,
            amqp_sections=[path[-1] for path in self._list_paths(frontend, route)],
            brokers=self.files.topology.brokers,
            broker_limits=broker_limits,
        )
        return _evaluate(limits.read(Listener(frontend, route.line, route.port), down=""))

    def find_idle_timeout(self, entrance: Entrance) -> _Value:
        route = _get_route(entrance)
        frontend = self._find_frontend(route)
        if frontend is None:
            return _quote_value(*read_idle_timeout(self.files.members[self.service], route))
        timeouts = [timeout for path in self._list_paths(frontend, route) for timeout in list_path_timeouts(path)]
        if not timeouts:
            return _Value(math.inf)
        shortest = min(timeouts, key=lambda timeout: timeout.seconds)
        return _Value(shortest.seconds, quote_own_line(route.file, shortest.line))

    def _find_frontend(self, route: PortRoute) -> Section | None:
        return self._sections_by_line.get(route.line)

    @cached_property
    def _sections_by_line(self) -> Mapping[int, Section]:
        return {line.number: section for section in self._sections for line in section.lines}

    def _list_paths(self, frontend: Section, route: PortRoute) -> list[tuple[Section, ...]]:
        """Return the ways to the route's servers. The same port may also lead to others, such as the management UI."""
        lines = {server.line for server in route.servers}
        paths = iter_paths(frontend, self._sections)
        return [path for path in paths if not lines or any(server.line in lines for server in path[-1].servers)]


def _get_route(entrance: Entrance) -> PortRoute:
    assert entrance.route is not None  # it is a proxy's
    return entrance.route


def _read_node_limits(files: Configuration) -> dict[str, Limit]:
    return {service: read_node_limit(read_settings(broker)) for service, broker in files.brokers.items()}


def _evaluate(limit: Limit) -> _Value:
    line = next(iter_decisive_lines(limit), None)
    return _Value(count_clients(limit), quote_line(line.file, line.line, line.text) if line else None)


def _quote_value(amount: float, line: SourceLine | None) -> _Value:
    return _Value(amount, quote_line(*line) if line else None)


def find_cut_proxy_limits(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _Proxy(deployed.files, old)
        after = _Proxy(tested.files, new)
        old_clients = _read_ports(before, before.count_clients_with_brokers)
        new_clients = _read_ports(after, after.count_own_clients)
        for cut in _list_cuts(old_clients, new_clients, GENEROUS_CONNECTIONS):
            yield _describe_connections(cut)

        old_timeouts = _read_ports(before, before.find_idle_timeout)
        new_timeouts = _read_ports(after, after.find_idle_timeout)
        for cut in _list_cuts(old_timeouts, new_timeouts, GENEROUS_IDLE_SECONDS):
            yield _describe_timeout(cut)

    return compare_proxies(deployed, tested, compare)


def _read_ports(proxy: _Proxy, read: Callable[[Entrance], _Value]) -> dict[tuple[int, str | None], _Value]:
    """Return the lowest value of each port and address."""
    values: dict[tuple[int, str | None], _Value] = {}
    for entrance in proxy.entrances:
        key = (entrance.port, entrance.address)
        value = read(entrance)
        if key not in values or value.amount < values[key].amount:
            values[key] = value
    return values


def _list_cuts(
    old_values: Mapping[tuple[int, str | None], _Value],
    new_values: Mapping[tuple[int, str | None], _Value],
    generous: float,
) -> Iterator[_Cut]:
    """Yield one cut for all ports that have the same values."""
    ports_by_amounts: dict[tuple[float, float], set[int]] = {}
    values_by_amounts: dict[tuple[float, float], tuple[_Value, _Value]] = {}
    for (port, address), old in old_values.items():
        keys = [(port, address), (port, None)]
        if address is None:
            keys += [key for key in new_values if key[0] == port]
        new = next((new_values[key] for key in keys if key in new_values), None)
        if new and is_cut(old.amount, new.amount, generous=generous):
            ports_by_amounts.setdefault((old.amount, new.amount), set()).add(port)
            values_by_amounts.setdefault((old.amount, new.amount), (old, new))

    for amounts, ports in ports_by_amounts.items():
        noun = "port" if len(ports) == 1 else "ports"
        yield _Cut(f"{noun} {format_list(sorted(ports), len(ports))}", *values_by_amounts[amounts])


def _describe_connections(cut: _Cut) -> Loss:
    old = format_number(cut.old.amount)
    new = format_number(cut.new.amount)
    return Loss(
        subject=f"connections to {cut.ports}: {old} -> {new}",
        text=f"the limit on connections to {cut.ports} falls from {old} to {new}",
        example=f"while {new} clients are connected, the next one is not served",
        before=cut.old.line,
        after=cut.new.line,
    )


def _describe_timeout(cut: _Cut) -> Loss:
    old = format_time(cut.old.amount)
    new = format_time(cut.new.amount)
    return Loss(
        subject=f"idle time on {cut.ports}: {old} -> {new}",
        text=f"the time for which the clients of {cut.ports} may be idle falls from {old} to {new}",
        example=f"a consumer that has neither a message nor a heartbeat for {new} is disconnected",
        before=cut.old.line,
        after=cut.new.line,
    )


def find_cut_node_limits(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old_limits = _read_node_limits(deployed.files)
    new_limits = _read_node_limits(tested.files)
    admitted = _count_admitted_clients(deployed.files)

    def compare(old: str, new: str) -> Iterator[Loss]:
        before = min(_evaluate(old_limits[old]), admitted, key=lambda value: value.amount)
        after = _evaluate(new_limits[new])
        is_lowered = after.amount < count_clients(old_limits[old])
        if is_lowered and is_cut(before.amount, after.amount, generous=GENEROUS_CONNECTIONS):
            yield _describe_connections(_Cut("each AMQP listener", before, after))

    return compare_brokers(deployed, tested, compare)


def _count_admitted_clients(files: Configuration) -> _Value:
    """Return the most AMQP clients that an HAProxy admits on one port. Without one, that is not limited."""
    values = []
    for service in files.balancers:
        proxy = _Proxy(files, service)
        values += [proxy.count_own_clients(entrance) for entrance in proxy.entrances if entrance.protocol == AMQP]
    return max(values, key=lambda value: value.amount, default=_Value(math.inf))
