"""Lists the AMQP ports of the entry point and of a standby balancer, and logs in at them while a broker is down.

The *main* port is the one that the test load uses. A configuration may have further ones, such as 5671 beside 5672.
A *standby* is a balancer that does not hold the VIP, and is therefore dialled at its own address.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind, is_open, read_binds
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS, list_backends, read_sections
from pytest_rmqha.formats.nginx.nginx_streams import find_forwarded
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, read_listeners
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

FIX = "Give this port a server for every broker, on every balancer."
# tcp-request connection reject if !office
REJECT_RULE = re.compile(r"\s*tcp-request\s+\w+\s+(?:reject|silent-drop)\b")

NOTICED_WITHIN = seconds(30)


@dataclass(frozen=True)
class AmqpPort:
    """A port at which clients can reach a broker."""

    name: str  # of its owner, as messages show it
    host: str  # may list several addresses, which clients try in turn
    endpoint: ServiceEndpoint
    may_refuse: bool = field(default=False, compare=False)  # an access rule may turn the test client away
    locations: tuple[Location, ...] = field(default=(), compare=False)  # its bind lines
    is_on_standby: bool = field(default=False, compare=False)

    @property
    def subject(self) -> str:
        """Its name in a known failure. Chance decides which balancer is the standby."""
        return f"port {self.endpoint} of the entry point" if self.is_on_standby else str(self)

    def __str__(self) -> str:
        return f"port {self.endpoint} of {self.name}"


def list_binds(stack: LeasedStack, service: str) -> list[Bind]:
    """Return the bind lines of a balancer's HAProxy."""
    environment = dict(stack.topology.member(service).environment)
    return list(read_binds(stack.config_files[service], environment))


def list_listeners(stack: LeasedStack) -> list[ServiceEndpoint]:
    """Return the distinct AMQP listeners that the brokers' files configure."""
    listeners: list[ServiceEndpoint] = []
    for broker in stack.topology.brokers:
        listeners += read_listeners(stack.config_files[broker.service], dict(broker.environment)).amqp
    return list(dict.fromkeys(listeners))


def list_amqp_ports(stage: Stage) -> tuple[list[AmqpPort], list[Note]]:
    """Return the ports that can be dialled, and a note for each that cannot."""
    stack = stage.stack
    listeners = list_listeners(stack)
    if stage.services.amqp_at_vip is None:
        return _list_broker_ports(stage, listeners), []

    ports, notes = _list_haproxy_ports(stage, listeners)
    other_proxies = [proxy for proxy in stage.entry_proxies if proxy not in stage.balancers]
    for proxy in other_proxies:
        forwarded = list(find_forwarded(stack.config_files[proxy.service], listeners))
        if forwarded:
            ports += _list_further_ports(stage, forwarded)
        else:
            notes.append(Note(NOT_TESTED, "any further AMQP ports, because its files were not read", (str(proxy),)))
    return list(dict.fromkeys(ports)), notes


def _list_further_ports(stage: Stage, forwarded: Sequence[ServiceEndpoint]) -> list[AmqpPort]:
    """Return the ports that a proxy other than HAProxy forwards, except the main one.

    Its access rules are not read, so any of these ports may rightly refuse the test client.
    """
    ports = []
    for endpoint in forwarded:
        if endpoint.port != stage.services.front.port:
            ports.append(AmqpPort(name="the entry point", host=stage.stack.front, endpoint=endpoint, may_refuse=True))
    return ports


def _list_broker_ports(stage: Stage, listeners: Sequence[ServiceEndpoint]) -> list[AmqpPort]:
    """Return the ports of a stack whose clients connect to the brokers directly."""
    checks_revocation = _checks_revocation(stage.stack)
    ports = []
    for endpoint in listeners:
        is_main = endpoint == stage.services.amqp
        if is_main or _is_public(stage, endpoint.port):
            may_refuse = checks_revocation and endpoint.tls and not is_main
            ports.append(AmqpPort(name="the brokers", host=stage.stack.front, endpoint=endpoint, may_refuse=may_refuse))
    return ports


def _list_haproxy_ports(stage: Stage, listeners: Sequence[ServiceEndpoint]) -> tuple[list[AmqpPort], list[Note]]:
    """Return the main port and HAProxy's further ones, each followed by the same port of every standby."""
    stack = stage.stack
    binds_by_balancer = {balancer: list_binds(stack, balancer.service) for balancer in stage.balancers}
    binds_by_address = _group_amqp_binds(stage, binds_by_balancer, listeners)
    standbys = [balancer for balancer in stage.balancers if stack.vip and balancer not in stack.vip.holders()]

    ports = []
    notes = []
    for (host, endpoint), entry_binds in binds_by_address.items():
        is_main = host == stack.front and endpoint == stage.services.front
        ports.append(_make_entry_port(stack, host, endpoint, entry_binds, is_main=is_main))

        for standby in standbys:
            standby_binds = [bind for bind in binds_by_balancer[standby] if bind.port == endpoint.port]
            standby_port = _make_standby_port(standby, endpoint, own_binds=standby_binds, entry_binds=entry_binds)
            if _should_dial_standby(standby_binds):
                ports.append(standby_port)
            elif not is_main:  # the failover scenario (G7) tests the standby's main port
                reason = "it is bound only to a VIP that the balancer does not hold"
                notes.append(Note(NOT_TESTED, reason, (str(standby_port),)))
    return ports, notes


def _make_entry_port(
    stack: LeasedStack, host: str, endpoint: ServiceEndpoint, binds: Sequence[Bind], *, is_main: bool
) -> AmqpPort:
    """Describe a port of the entry point or of another VIP. The main port must always admit the test client."""
    is_selective = any(has_access_rules(bind) for bind in binds)
    return AmqpPort(
        name="the entry point" if host == stack.front else host,
        host=host,
        endpoint=endpoint,
        may_refuse=is_selective and not is_main,
        locations=_locate(binds),
    )


def _make_standby_port(
    standby: Balancer, endpoint: ServiceEndpoint, *, own_binds: Sequence[Bind], entry_binds: Sequence[Bind]
) -> AmqpPort:
    """Describe an entry port at a standby's own address. If the standby lacks it, cite the other balancers' binds."""
    return AmqpPort(
        name=f"the standby {standby}",
        host=standby.address,
        is_on_standby=True,
        endpoint=endpoint,
        may_refuse=any(has_access_rules(bind) for bind in entry_binds),
        locations=_locate(own_binds or entry_binds),
    )


def _should_dial_standby(binds: Sequence[Bind]) -> bool:
    """Return whether to test a port at a standby's own address, given the standby's bind lines for that port."""
    if not binds:
        return True  # the standby lacks the port, which the failed login then shows
    return any(bind.host in WILDCARD_HOSTS for bind in binds)


def _group_amqp_binds(
    stage: Stage, binds: Mapping[Balancer, Sequence[Bind]], listeners: Sequence[ServiceEndpoint]
) -> dict[tuple[str, ServiceEndpoint], list[Bind]]:
    """Group the binds that lead to a broker by the host and port that clients dial. The main port is always first."""
    stack = stage.stack
    vips = [vip.address for vip in (stack.vip, *stage.other_vips) if vip]
    reachable_hosts = (*WILDCARD_HOSTS, *vips, *stage.entry_addresses)

    groups: dict[tuple[str, ServiceEndpoint], list[Bind]] = {(stack.front, stage.services.front): []}
    for balancer, balancer_binds in binds.items():
        forwarded_ports = stack.configuration.site.loopback_ports.get(balancer.service, {})
        for bind in balancer_binds:
            is_public = bind.is_open and bind.host in reachable_hosts
            if not is_public and bind.port not in forwarded_ports:
                continue
            if endpoint := bind.find_route(listeners, DEFAULT_AMQP_PORTS):
                host = bind.host if bind.host in vips else stack.front
                groups.setdefault((host, endpoint), []).append(bind)
    return groups


def _checks_revocation(stack: LeasedStack) -> bool:
    """Return whether a broker wants a revocation list for the test clients' certificate, which it cannot fetch."""
    for broker in stack.topology.brokers:
        setting = read_settings(stack.config_files[broker.service]).values.get("ssl_options.crl_check")
        if setting and setting.value in ("true", "peer"):
            return True
    return False


def _is_public(stage: Stage, port: int) -> bool:
    """Return whether a broker listens on the port at an address other than loopback."""
    listeners = stage.cluster.any_answering().api.get("overview", 30)["listeners"]
    return any(listener["port"] == port and not listener["ip_address"].startswith(LOOPBACK) for listener in listeners)


def has_access_rules(bind: Bind) -> bool:
    """Return whether a rule may turn clients away. Those of another public frontend do not apply to this one."""
    if bind.by_request or "strict-sni" in bind.options:
        return True
    foreign_lines = _find_lines_of_other_frontends(bind)
    lines = [text for number, text in enumerate(bind.file.lines, 1) if number not in foreign_lines]
    return any(REJECT_RULE.match(text) for text in lines)


def _find_lines_of_other_frontends(bind: Bind) -> set[int]:
    """Return the line numbers of the public frontends that this bind's clients do not pass through."""
    sections = read_sections(bind.file)
    backends: set[str] = set()
    for section in sections:
        backends.update(list_backends(section))

    foreign_lines: set[int] = set()
    for section in sections:
        numbers = {number for number, _, _ in section.lines}
        is_public_frontend = is_open(section) and section.name not in backends
        if is_public_frontend and bind.line not in numbers:
            foreign_lines |= numbers
    return foreign_lines


def _locate(binds: Sequence[Bind]) -> tuple[Location, ...]:
    locations = []
    for bind in binds:
        text = bind.file.lines[bind.line - 1].strip()
        locations.append(locate(bind.file, bind.line, text, why="", fix=FIX))
    return tuple(dict.fromkeys(locations))


def await_health_checks(stage: Stage, *down: Node) -> bool:
    """Return whether HAProxy notices the fault, and the end of the previous one, in time.

    Only then does it route as in an outage.
    """

    def is_settled() -> bool:
        for balancer in stage.balancers:
            states = balancer.in_service()
            victim_servers: set[str] = set()
            for node in down:
                victim_servers |= balancer.servers_of(node)
            up = {server for server, state in states.items() if state.startswith("UP")}
            checked = {server for server, state in states.items() if state != "no check"}
            wrongly_up = up & victim_servers
            wrongly_down = checked - victim_servers - up
            if wrongly_up or wrongly_down:
                return False
        return True

    what = f"the balancers to notice the loss of {format_list(down)}"
    with stage.timeline.waiting(what):
        return matches_in_time(is_settled, bool, what=what, within=NOTICED_WITHIN, every=0.1, ignore=(HarnessError,))


def find_unserved(stage: Stage, workload: Workload, ports: Sequence[AmqpPort], within: Budget) -> list[AmqpPort]:
    """Redirect the workload to each port in turn, and return those at which it cannot log in."""
    unserved = []
    for port in ports:
        is_served = probe_port(stage, workload, port, within)
        if not is_served:
            unserved.append(port)
    return unserved


def probe_port(stage: Stage, workload: Workload, port: AmqpPort, within: Budget) -> bool:
    """Redirect the workload to the port, where it stays, and return whether it can log in there in time.

    One login per broker must succeed in a row, because a single one could miss the broker that is down.
    """
    workload.access = replace(workload.access, host=port.host, port=port.endpoint.port, tls=port.endpoint.tls)
    workload.open()

    def log_in() -> bool:
        try:
            for _ in stage.cluster.nodes:
                workload.declare([], within=60)  # logs in, and declares nothing
        except ToolFailed:
            workload.status()  # raises if the load client has failed, and not the login
            return False
        return True

    return matches_in_time(log_in, bool, what=f"logins at {port}", within=within, every=0.2)


def check_ports(
    ports: Sequence[AmqpPort], dead: Sequence[AmqpPort], unserved: Mapping[AmqpPort, Sequence[str]], within: Budget
) -> Verdict:
    """Check that no port depends on a single broker.

    ``ports`` served clients before the faults, and ``dead`` did not. ``unserved`` names the brokers that a port needs.
    """
    problems = []
    locations: list[Location] = []
    for port in dead:
        problems.append(f"{port} did not serve clients although every broker was up")
        locations += port.locations
    for port, brokers in unserved.items():
        names = " or ".join(brokers)
        problems.append(f"{port} did not serve clients within {within} while {names} was down")
        locations += port.locations

    if problems:
        reason = format_list(problems, separator="; ")
    else:
        reason = f"{format_list(ports)} served clients while each broker was down"
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    # A slow machine does not explain a port that fails beside one that served its clients throughout.
    has_working_port = any(port not in unserved for port in ports)
    return check(
        "every_port_outlives_each_broker",
        not problems,
        reason,
        diagnosis,
        timed=not has_working_port,
        severity=Severity.OUTAGE,
    ).about([port.subject for port in (*dead, *unserved)], [port.subject for port in ports])
