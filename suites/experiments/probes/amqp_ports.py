"""The addresses and ports at which the entry point offers AMQP, including those of a standby balancer."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from pytest_rmqha.checkers.notes import NOT_TESTED, Note
from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, WILDCARD_HOSTS, Bind, is_open, read_binds
from pytest_rmqha.config.haproxy.parser import list_backends, read_sections
from pytest_rmqha.config.loading.nginx_streams import find_forwarded
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, read_listeners
from pytest_rmqha.lease import LeasedStack, Stage
from pytest_rmqha.location import Location
from pytest_rmqha.topology import ServiceEndpoint

FIX = "Give this port a server for every broker, on every balancer."
FILTER = re.compile(r"\s*tcp-request\s+\w+\s+(?:reject|silent-drop)\b")


@dataclass(frozen=True)
class AmqpPort:
    """``host`` may list several addresses, which clients try in turn. A port that selects its clients ``may_refuse`` ours."""

    name: str
    host: str
    endpoint: ServiceEndpoint
    may_refuse: bool = field(default=False, compare=False)
    locations: tuple[Location, ...] = field(default=(), compare=False)

    def __str__(self) -> str:
        return f"port {self.endpoint} of {self.name}"


def list_binds(stack: LeasedStack, service: str) -> list[Bind]:
    return list(read_binds(stack.config_files[service], dict(stack.topology.member(service).environment)))


def list_listeners(stack: LeasedStack) -> list[ServiceEndpoint]:
    brokers = [(stack.config_files[one.service], dict(one.environment)) for one in stack.topology.brokers]
    return [*dict.fromkeys(one for broker in brokers for one in read_listeners(*broker).amqp)]


def list_amqp_ports(stage: Stage) -> tuple[list[AmqpPort], list[Note]]:
    """Return the ports that can be dialled, and a note for each that cannot."""
    stack, listeners = stage.stack, list_listeners(stage.stack)
    if stage.services.amqp_at_vip is None:
        public = (one for one in listeners if one == stage.services.amqp or _is_public(stage, one.port))
        is_strict = _checks_revocation(stack)
        return [
            AmqpPort("the brokers", stack.front, one, is_strict and one.tls and one != stage.services.amqp)
            for one in public
        ], []

    vips = [vip.address for vip in (stack.vip, *stage.other_vips) if vip]
    hosts = (*WILDCARD_HOSTS, *vips, *stage.entry_addresses)
    binds = {balancer: list_binds(stack, balancer.service) for balancer in stage.balancers}
    groups: dict[tuple[str, ServiceEndpoint], list[Bind]] = {(stack.front, stage.services.front): []}
    for bind in (bind for found in binds.values() for bind in found if bind.is_open and bind.host in hosts):
        if endpoint := bind.find_route(listeners, DEFAULT_AMQP_PORTS):
            groups.setdefault((bind.host if bind.host in vips else stack.front, endpoint), []).append(bind)

    standbys = [balancer for balancer in stage.balancers if stack.vip and balancer not in stack.vip.holders()]
    ports, notes = [], []
    for (host, endpoint), group in groups.items():
        is_main = (host, endpoint) == (stack.front, stage.services.front)
        may_refuse = any(map(_selects_clients, group))
        name = "the entry point" if host == stack.front else host
        ports.append(AmqpPort(name, host, endpoint, may_refuse and not is_main, _locate(group)))
        for standby in standbys:
            own = [bind for bind in binds[standby] if bind.port == endpoint.port]
            port = AmqpPort(f"the standby {standby}", standby.address, endpoint, may_refuse, _locate(own or group))
            if not own or any(bind.host in WILDCARD_HOSTS for bind in own):
                ports.append(port)
            elif not is_main:  # G7 moves the VIP and uses the main port
                notes.append(
                    Note(NOT_TESTED, "it is bound only to a VIP that the balancer does not hold", (str(port),))
                )
    for proxy in (one for one in stage.entry_proxies if one not in stage.balancers):
        # Its access rules are not read, so a further port that never serves the test client is not blamed.
        forwarded = [*find_forwarded(stack.config_files[proxy.service], listeners)]
        further = (one for one in forwarded if one.port != stage.services.front.port)
        ports += [AmqpPort("the entry point", stack.front, one, may_refuse=True) for one in further]
        if not forwarded:
            notes.append(Note(NOT_TESTED, "any further AMQP ports, because its files were not read", (str(proxy),)))
    return list(dict.fromkeys(ports)), notes


def _checks_revocation(stack: LeasedStack) -> bool:
    """Return whether a broker wants a revocation list for the test clients' certificate, which it cannot fetch."""
    settings = (read_settings(stack.config_files[one.service]).values for one in stack.topology.brokers)
    return any((one := values.get("ssl_options.crl_check")) and one.value in ("true", "peer") for values in settings)


def _is_public(stage: Stage, port: int) -> bool:
    listeners = stage.cluster.any_answering().api.get("overview", 30)["listeners"]
    return any(one["port"] == port and not one["ip_address"].startswith(LOOPBACK) for one in listeners)


def _selects_clients(bind: Bind) -> bool:
    """Return whether a rule may turn clients away. Those of another public frontend do not apply to this one."""
    sections = read_sections(bind.file)
    backends = {name for section in sections for name in list_backends(section)}
    fronts = ({number for number, _, _ in one.lines} for one in sections if is_open(one) and one.name not in backends)
    foreign = {number for lines in fronts if bind.line not in lines for number in lines}
    rules = (text for number, text in enumerate(bind.file.lines, 1) if number not in foreign)
    return bind.by_request or "strict-sni" in bind.options or any(map(FILTER.match, rules))


def _locate(binds: Sequence[Bind]) -> tuple[Location, ...]:
    lines = ((bind, bind.file.lines[bind.line - 1].strip()) for bind in binds)
    return tuple(dict.fromkeys(locate(bind.file, bind.line, text, fix=FIX) for bind, text in lines))
