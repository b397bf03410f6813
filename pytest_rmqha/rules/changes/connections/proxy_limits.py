"""Finds the limits on connections, and the proxies' timeouts, that a change cuts to a tenth.

The new limit of a proxy or a broker is compared with what the whole deployed stack admits. Lowering a limit that
another one has always hidden takes nothing away.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.haproxy.binds import Listener
from pytest_rmqha.formats.haproxy.parser import Directive, merge_global_sections, parse_duration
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
from pytest_rmqha.rules.changes.connections.entrances import Entrance, quote_own_line
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, compare_proxies
from pytest_rmqha.rules.changes.connections.proxy import Proxy, get_route
from pytest_rmqha.rules.changes.cuts import format_number, format_time, is_cut
from pytest_rmqha.rules.changes.revision import Revision, quote_line


class _Value(NamedTuple):
    amount: float
    line: QuotedLine | None = None


_UNLIMITED = _Value(math.inf)
_Reader = Callable[[Proxy, Entrance], _Value]


@dataclass(frozen=True, kw_only=True)
class _PortLimit:
    """Something that a proxy limits for the clients of a port. The texts have a place for the ports or the value."""

    read_deployed: _Reader
    read_tested: _Reader
    generous: float
    """The lowest value that may replace "unlimited"."""
    ample: float = math.inf
    """The lowest value that may replace any other."""
    format: Callable[[float], str]
    subject: str
    text: str
    example: str

    def describe_cut(self, ports: str, old: _Value, new: _Value) -> Loss:
        old_text = self.format(old.amount)
        new_text = self.format(new.amount)
        return Loss(
            subject=f"{self.subject.format(ports)}: {old_text} -> {new_text}",
            text=f"{self.text.format(ports)} falls from {old_text} to {new_text}",
            example=self.example.format(new_text),
            before=old.line,
            after=new.line,
        )


def _count_own_clients(proxy: Proxy, entrance: Entrance) -> _Value:
    return _count_clients(proxy, get_route(entrance), {})


def _count_clients_with_brokers(proxy: Proxy, entrance: Entrance) -> _Value:
    broker_limits = _read_node_limits(proxy.files) if entrance.protocol == AMQP else {}
    return _count_clients(proxy, get_route(entrance), broker_limits)


def _count_clients(proxy: Proxy, route: PortRoute, broker_limits: Mapping[str, Limit]) -> _Value:
    frontend = proxy.find_frontend(route)
    if frontend is None:
        return _quote_value(*read_worker_connections(proxy.files.members[proxy.service]))
    limits = HaproxyLimits(
        file=route.file,
        sections=proxy.sections,
        amqp_sections=[path[-1] for path in proxy.list_paths(route)],
        brokers=proxy.files.topology.brokers,
        broker_limits=broker_limits,
    )
    return _evaluate(limits.read(Listener(frontend, route.line, route.port), down=""))


def _read_idle_timeout(proxy: Proxy, entrance: Entrance) -> _Value:
    route = get_route(entrance)
    if proxy.find_frontend(route) is None:
        return _quote_value(*read_idle_timeout(proxy.files.members[proxy.service], route))
    values = []
    for path in proxy.list_paths(route):
        values += [_Value(each.seconds, quote_own_line(route.file, each.line)) for each in list_path_timeouts(path)]
    return _select_lowest(values)


def _read_connect_timeout(proxy: Proxy, entrance: Entrance) -> _Value:
    route = get_route(entrance)
    directives = [path[-1].find_last("timeout", "connect") for path in proxy.list_paths(route)]
    return _read_lowest(route, directives, parse_duration)


def _read_rate(proxy: Proxy, entrance: Entrance) -> _Value:
    route = get_route(entrance)
    frontend = proxy.find_frontend(route)
    if frontend is None:
        return _UNLIMITED
    process = merge_global_sections(proxy.sections)
    directives = [
        frontend.find_last("rate-limit", "sessions"),
        process.find_last("maxconnrate"),
        process.find_last("maxsessrate"),
    ]
    return _read_lowest(route, directives, lambda word: int(word) if word.isdecimal() else None)


def _read_lowest(
    route: PortRoute, directives: Iterable[Directive | None], parse: Callable[[str], float | None]
) -> _Value:
    """Return the lowest value of these lines. For HAProxy, 0 means no limit."""
    values = []
    for directive in filter(None, directives):
        if amount := parse(directive.words[-1]):
            values.append(_Value(amount, quote_own_line(route.file, directive.number)))
    return _select_lowest(values)


def _select_lowest(values: Iterable[_Value]) -> _Value:
    return min(values, key=lambda value: value.amount, default=_UNLIMITED)


def _read_node_limits(files: Configuration) -> dict[str, Limit]:
    return {service: read_node_limit(read_settings(broker)) for service, broker in files.brokers.items()}


def _evaluate(limit: Limit) -> _Value:
    line = next(iter_decisive_lines(limit), None)
    return _Value(count_clients(limit), quote_line(line.file, line.line, line.text) if line else None)


def _quote_value(amount: float, line: SourceLine | None) -> _Value:
    return _Value(amount, quote_line(*line) if line else None)


_CONNECTIONS = _PortLimit(
    read_deployed=_count_clients_with_brokers,
    read_tested=_count_own_clients,
    generous=1000,
    format=format_number,
    subject="connections to {}",
    text="the limit on connections to {}",
    example="while {} clients are connected, the next one is not served",
)
_PORT_LIMITS = (
    _CONNECTIONS,
    _PortLimit(
        read_deployed=_read_idle_timeout,
        read_tested=_read_idle_timeout,
        generous=120,  # twice RabbitMQ's default heartbeat
        format=format_time,
        subject="idle time on {}",
        text="the time for which the clients of {} may be idle",
        example="a consumer that has neither a message nor a heartbeat for {} is disconnected",
    ),
    _PortLimit(
        read_deployed=_read_connect_timeout,
        read_tested=_read_connect_timeout,
        generous=0.1,
        ample=0.1,  # below it, the value is usually one in seconds that lacks its unit
        format=format_time,
        subject="time to reach a broker from {}",
        text="the time in which a broker must accept a client of {}",
        example="a client is disconnected if the brokers need more than {} for each attempt",
    ),
    _PortLimit(
        read_deployed=_read_rate,
        read_tested=_read_rate,
        generous=100,
        format=format_number,
        subject="new connections per second to {}",
        text="the limit on new connections per second to {}",
        example="when all clients reconnect after a failover, only {} of them can do so in each second",
    ),
)


def find_cut_proxy_limits(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = Proxy(deployed.files, old)
        after = Proxy(tested.files, new)
        for limit in _PORT_LIMITS:
            yield from _compare_ports(limit, before, after)

    return compare_proxies(deployed, tested, compare)


def _compare_ports(limit: _PortLimit, before: Proxy, after: Proxy) -> Iterator[Loss]:
    """Yield one loss for all ports that have the same values."""
    cuts: dict[tuple[float, float], dict[int, tuple[_Value, _Value]]] = {}
    for entrance in before.entrances:
        old = _select_lowest(limit.read_deployed(before, same) for same in before.list_successors(entrance))
        new = _select_lowest(limit.read_tested(after, successor) for successor in after.list_successors(entrance))
        if new.amount < limit.ample and is_cut(old.amount, new.amount, generous=limit.generous):
            cuts.setdefault((old.amount, new.amount), {}).setdefault(entrance.port, (old, new))

    for values_by_port in cuts.values():
        ports = sorted(values_by_port)
        noun = "port" if len(ports) == 1 else "ports"
        yield limit.describe_cut(f"{noun} {format_list(ports, len(ports))}", *values_by_port[ports[0]])


def find_cut_node_limits(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old_limits = _read_node_limits(deployed.files)
    new_limits = _read_node_limits(tested.files)
    admitted = _count_admitted_clients(deployed.files)

    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _select_lowest([_evaluate(old_limits[old]), admitted])
        after = _evaluate(new_limits[new])
        is_lowered = after.amount < count_clients(old_limits[old])
        if is_lowered and is_cut(before.amount, after.amount, generous=_CONNECTIONS.generous):
            yield _CONNECTIONS.describe_cut("each AMQP listener", before, after)

    return compare_brokers(deployed, tested, compare)


def _count_admitted_clients(files: Configuration) -> _Value:
    """Return the most AMQP clients that an HAProxy admits on one port. Without one, that is not limited."""
    values = []
    for service in files.balancers:
        proxy = Proxy(files, service)
        values += [_count_own_clients(proxy, entrance) for entrance in proxy.entrances if entrance.protocol == AMQP]
    return max(values, key=lambda value: value.amount, default=_UNLIMITED)
