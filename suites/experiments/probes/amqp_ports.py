"""The AMQP ports of the entry point, including those of a standby balancer, and logins at them while a broker is down."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, WILDCARD_HOSTS, Bind, is_open, read_binds
from pytest_rmqha.config.haproxy.parser import list_backends, read_sections
from pytest_rmqha.config.loading.nginx_streams import find_forwarded
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, read_listeners
from pytest_rmqha.testing import (
    NOT_TESTED,
    Budget,
    Diagnosis,
    HarnessError,
    LeasedStack,
    Location,
    Node,
    Note,
    Stage,
    ToolFailed,
    Verdict,
    Workload,
    check,
    format_list,
    killed,
    matches_in_time,
    ports_closed,
    seconds,
)
from pytest_rmqha.topology import ServiceEndpoint

FIX = "Give this port a server for every broker, on every balancer."
FILTER = re.compile(r"\s*tcp-request\s+\w+\s+(?:reject|silent-drop)\b")

NOTICED_WITHIN = seconds(30)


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
    return tuple(dict.fromkeys(locate(bind.file, bind.line, text, why="", fix=FIX) for bind, text in lines))


def find_unserved_without(
    stage: Stage, node: Node, workload: Workload, ports: Sequence[AmqpPort], within: Budget
) -> list[AmqpPort]:
    """Close the broker's ports, which is quick. Kill it instead where that is not known to be the same to the proxies."""
    if len(stage.entry_proxies) == len(stage.balancers):
        with stage.chaos.inject(ports_closed(node)):
            is_noticed = _await_health_checks(stage, node)
            unserved = [port for port in ports if not is_served(stage, workload, port, within)]
        if is_noticed or not unserved:
            return unserved
    with stage.chaos.inject(killed(stage.cluster, node)):
        _await_health_checks(stage, node)
        return [port for port in ports if not is_served(stage, workload, port, within)]


def _await_health_checks(stage: Stage, down: Node) -> bool:
    """Wait until HAProxy has noticed the fault, and the end of the previous one. Only then does it route as in an outage."""

    def is_settled() -> bool:
        for balancer in stage.balancers:
            states = balancer.in_service()
            gone = balancer.servers_of(down)
            up = {server for server, state in states.items() if state.startswith("UP")}
            checked = {server for server, state in states.items() if state != "no check"}
            if up & gone or checked - gone - up:
                return False
        return True

    what = f"the balancers to notice that {down} is down"
    with stage.timeline.waiting(what):
        return matches_in_time(is_settled, bool, what=what, within=NOTICED_WITHIN, every=0.1, ignore=(HarnessError,))


def is_served(stage: Stage, workload: Workload, port: AmqpPort, within: Budget) -> bool:
    """Return whether one login per broker succeeds in a row. A single one could miss the broker that is down."""
    workload.access = replace(workload.access, host=port.host, port=port.endpoint.port, tls=port.endpoint.tls)
    workload.open()

    def log_in() -> bool:
        try:
            for _ in stage.cluster.nodes:
                workload.declare([], within=60)
        except ToolFailed:
            workload.status()  # raises if the load client has failed, and not the login
            return False
        return True

    return matches_in_time(log_in, bool, what=f"logins at {port}", within=within, every=0.2)


def check_ports(
    ports: Sequence[AmqpPort], dead: Sequence[AmqpPort], unserved: Mapping[AmqpPort, Sequence[str]], within: Budget
) -> Verdict:
    """``ports`` served clients before the faults, and ``dead`` did not. ``unserved`` names the brokers that a port needs."""
    found = [f"{port} did not serve clients although every broker was up" for port in dead]
    found += [
        f"{port} did not serve clients within {within} while {' or '.join(brokers)} was down"
        for port, brokers in unserved.items()
    ]
    reason = format_list(found, 3, "; ") or f"{format_list(ports)} served clients while each broker was down"
    lines = dict.fromkeys(line for port in (*dead, *unserved) for line in port.locations)
    # A slow machine does not explain a port that fails beside one that served its clients throughout.
    has_control = any(port not in unserved for port in ports)
    return check("every_port_outlives_each_broker", not found, reason, Diagnosis(tuple(lines)), timed=not has_control)
