"""Lists the ports of the entry point that lead to the brokers' plugins, and greets them.

A port is *dedicated* if it is meant for one broker. Any other is shared, and must survive the loss of each broker.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.waiting import Budget, matches_in_time
from pytest_rmqha.client.amqp.tls import find_certificate
from pytest_rmqha.deployment.facts.broker_routes import ProxyRoute, resolve
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS
from pytest_rmqha.model.client_protocols import ClientProtocol, ListenerKind
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.probes.ports.greetings import Greeting, GreetingFailure, greet
from pytest_rmqha.probes.ports.running_listeners import RunningBroker
from pytest_rmqha.scenarios.stage import Stage

NEEDS_CERTIFICATE = "it needs a client certificate that the run does not have"
MAY_SELECT_CLIENTS = "it did not answer the test client, and may select its clients by address, name, path or login"

Brokers = Mapping[str, RunningBroker]


@dataclass(frozen=True, kw_only=True)
class PluginPort:
    """A port, and how a client greets it."""

    name: str
    """Of the proxy or the brokers that listen on it, as messages show it."""
    addresses: tuple[str, ...]
    """A client tries them in turn."""
    number: int
    greeting: Greeting
    other_paths: tuple[str, ...] = field(default=(), compare=False)
    """The paths that a client may have to ask for instead, because the proxy rewrites them."""
    source: ProxyRoute | None = field(default=None, compare=False)
    backend: tuple[int, ...] = ()
    """The lines of its servers, which tell apart the routes of one port."""
    dedicated_to: str | None = None
    is_missing: bool = False
    """Whether this balancer lacks the port. ``source`` is then the route of another balancer."""
    has_mismatch: bool = field(default=False, compare=False)
    """Whether the route does not fit the brokers' listeners, so that it fails the clients that it admits too."""
    may_refuse: bool = field(default=False, compare=False)
    may_want_certificate: bool = field(default=False, compare=False)

    @property
    def protocol(self) -> ClientProtocol:
        return self.greeting.protocol

    @property
    def is_management(self) -> bool:
        return self.protocol is ClientProtocol.MANAGEMENT

    @property
    def subject(self) -> str:
        """Its name in a known failure. It omits the proxy, because chance decides which balancer is the standby."""
        return f"{self.protocol} port {self.number}"

    def __str__(self) -> str:
        tls = " with TLS" if self.greeting.tls else ""
        return f"{self.protocol} port {self.number}{tls} of {self.name}"


def list_plugin_ports(
    stage: Stage, routes: Sequence[ProxyRoute], brokers: Brokers
) -> tuple[list[PluginPort], list[Note]]:
    """Return the ports that can be dialled, and notes for those that cannot."""
    ports = []
    notes = list(_list_other_routes(stage, routes, brokers))
    for source in routes:
        if source.kind is None:
            continue
        name, address = _find_address(stage, source)
        port = _make_port(source, source.kind, brokers, name, address)
        if address is not None:
            owner = _find_owner(stage, source, source.kind, routes, brokers)
            ports.append(replace(port, dedicated_to=owner))
        else:
            notes.append(Note(NOT_TESTED, "it is bound only to an address that the proxy does not hold", (str(port),)))
        ports += _list_missing_ports(stage, port, source, routes)

    if stage.services.amqp_at_vip is None:
        ports += _list_broker_ports(brokers)
    return list(dict.fromkeys(ports)), notes


def _list_other_routes(stage: Stage, routes: Sequence[ProxyRoute], brokers: Brokers) -> Iterator[Note]:
    """Yield the routes that lead elsewhere. The notes of the run have HAProxy's ports that lead nowhere else."""
    greeted_lines = {source.route.where for source in routes if source.kind}
    amqp_ports = {port for broker in brokers.values() for port in broker.amqp_ports}
    for source in routes:
        route = source.route
        is_amqp = any(server.port in amqp_ports for server in route.servers)
        is_listed = source.proxy.program == HAPROXY and route.where not in greeted_lines
        if source.kind is None and not is_amqp and not is_listed:
            name = f"port {route.port} ({route.where})"
            yield Note(NOT_TESTED, "what it forwards to other services than the brokers' client protocols", (name,))

    has_plugins = any(broker.messaging_listeners for broker in brokers.values())
    for proxy in stage.stack.topology.balancers:
        if has_plugins and not any(source.proxy == proxy for source in routes):
            yield Note(NOT_TESTED, "any MQTT, STOMP or stream ports, because its files were not read", (proxy.service,))


def _find_address(stage: Stage, source: ProxyRoute) -> tuple[str, str | None]:
    """Return how messages name a route's proxy, and the address at which it can be dialled now, if there is one."""
    host = source.route.host
    addresses = resolve(host, stage.stack.topology) or [host]
    name, own_address = _find_own_address(stage, source.proxy.service)
    if host in WILDCARD_HOSTS:
        return name, own_address
    if source.proxy.address in addresses:
        return source.proxy.service, source.proxy.address

    for vip in filter(None, (stage.stack.vip, *stage.other_vips)):
        if vip.address in addresses and any(holder.service == source.proxy.service for holder in vip.holders()):
            vip_name = name if vip is stage.stack.vip else vip.address
            return vip_name, vip.address
    return name, None


def _find_own_address(stage: Stage, service: str) -> tuple[str, str]:
    """Return how messages name a proxy, and where it is dialled: at the VIP if it holds it."""
    vip = stage.stack.vip
    address = stage.stack.topology.member(service).address
    if vip is None:
        return service, address
    if any(holder.service == service for holder in vip.holders()):
        return "the entry point", vip.address
    return f"the standby {service}", address


def _make_port(source: ProxyRoute, kind: ListenerKind, brokers: Brokers, name: str, address: str | None) -> PluginPort:
    route = source.route
    targets = [brokers[service] for service in source.servers]
    paths = _list_paths(route.paths, targets[0].get_path(kind.protocol))
    greeting = Greeting(
        protocol=kind.protocol,
        tls=kind.tls if route.tls is None else route.tls,
        sends_proxy=route.expects_proxy,
        path=paths[0],
        server_name=route.server_name,
    )
    reaches_verifying_broker = route.tls is None and any(broker.verifies_clients(kind) for broker in targets)
    return PluginPort(
        name=name,
        addresses=() if address is None else (address,),
        number=route.port,
        greeting=greeting,
        other_paths=tuple(paths[1:]),
        source=source,
        backend=tuple(server.line for server in route.servers),
        has_mismatch=_has_mismatch(source, kind, brokers),
        may_refuse=route.is_selective,
        may_want_certificate=reaches_verifying_broker or (route.requires_certificate and not find_certificate()),
    )


def _has_mismatch(source: ProxyRoute, kind: ListenerKind, brokers: Brokers) -> bool:
    """Return whether no broker of a route has its listener, or one that has it disagrees about the PROXY header."""
    lacking = list_brokers_without_listener(source, brokers)
    listening = {service: server for service, server in source.servers.items() if service not in lacking}
    for service, server in listening.items():
        if server.sends_proxy != brokers[service].expects_proxy(kind.protocol):
            return True
    return not listening


def list_brokers_without_listener(source: ProxyRoute, brokers: Brokers) -> list[str]:
    return [service for service, server in source.servers.items() if server.port not in brokers[service].listeners]


def _list_paths(selecting_paths: Sequence[str], broker_path: str) -> list[str]:
    """Return the paths that select a route and may arrive as the broker's, the most likely first."""
    if not broker_path or not selecting_paths:
        return [broker_path]
    paths = []
    if broker_path.startswith(tuple(selecting_paths)):
        paths.append(broker_path)
    for path in selecting_paths:
        paths += [path, path.removesuffix("/") + broker_path]
    return list(dict.fromkeys(paths))


def _list_missing_ports(
    stage: Stage, port: PluginPort, source: ProxyRoute, routes: Sequence[ProxyRoute]
) -> Iterator[PluginPort]:
    """Yield this port of the VIP for each balancer that does not bind it, and would drop it in a failover."""
    vip = stage.stack.vip
    if vip is None or source.route.host not in (*WILDCARD_HOSTS, vip.address):
        return
    for proxy in stage.stack.topology.balancers:
        if not any(other.proxy == proxy and other.route.port == port.number for other in routes):
            name, address = _find_own_address(stage, proxy.service)
            yield replace(port, name=name, addresses=(address,), is_missing=True)


def _find_owner(
    stage: Stage, source: ProxyRoute, kind: ListenerKind, routes: Sequence[ProxyRoute], brokers: Brokers
) -> str | None:
    """Return the broker for which a port is meant, if any. A single server alone is no evidence, but a mistake."""
    if len(source.servers) != 1:
        return None
    if kind.protocol is ClientProtocol.STREAM:
        advertisers = [service for service, broker in brokers.items() if _advertises(stage, broker, source, routes)]
        if len(advertisers) == 1:
            return advertisers[0]

    (service,) = source.servers
    return service if _has_siblings(source, kind, routes, brokers) else None


def resolve_advertised(stage: Stage, host: str) -> list[str]:
    """Return the stack's addresses for an advertised host. By default, that is the host in the broker's node name."""
    for node in stage.cluster.nodes:
        if node.name.partition("@")[2] == host:
            return [node.address]
    return resolve(host, stage.stack.topology)


def _advertises(stage: Stage, broker: RunningBroker, source: ProxyRoute, routes: Sequence[ProxyRoute]) -> bool:
    """Return whether the broker advertises this port of the proxy. A name from outside may stand for the proxy."""
    topology = stage.stack.topology
    for host, port, _ in broker.list_advertised(routes):
        addresses = set(resolve_advertised(stage, host))
        may_be_proxy = not addresses or addresses & {topology.vip, source.proxy.address}
        if port == source.route.port and may_be_proxy:
            return True
    return False


def _has_siblings(source: ProxyRoute, kind: ListenerKind, routes: Sequence[ProxyRoute], brokers: Brokers) -> bool:
    """Return whether the port is one of a set in which each broker has a port of its own.

    The servers of the routes show whose port it is. Numbers matter only if one broker has more such ports than another:
    one of them is then a shared port that lacks servers, and the files do not say which.
    """
    ports_by_broker: dict[str, set[int]] = defaultdict(set)
    for other in routes:
        is_alike = other.proxy == source.proxy and other.kind == kind and other.route.tls == source.route.tls
        if is_alike and len(other.servers) == 1:
            (service,) = other.servers
            ports_by_broker[service].add(other.route.port)

    set_count = min(len(ports_by_broker[service]) for service in brokers)
    (owner,) = source.servers
    own_ports = ports_by_broker.pop(owner)
    other_ports = set().union(*ports_by_broker.values())

    def list_signs_of_sharing(port: int) -> tuple[bool, int]:
        is_usual_port = port in brokers[owner].listeners and port not in other_ports
        distance_from_set = sum(abs(port - other) for other in other_ports)
        return is_usual_port, distance_from_set

    dedicated_ports = sorted(own_ports, key=list_signs_of_sharing)[:set_count]
    return source.route.port in dedicated_ports


def _list_broker_ports(brokers: Brokers) -> Iterator[PluginPort]:
    """Yield the ports of a stack whose clients have a list of the brokers."""
    listeners_by_kind: dict[ListenerKind, list[tuple[RunningBroker, int]]] = defaultdict(list)
    for broker in brokers.values():
        for number, kind in broker.messaging_listeners.items():
            if number not in broker.loopback_ports:
                listeners_by_kind[kind].append((broker, number))

    for kind, listeners in listeners_by_kind.items():
        is_on_several_brokers = len({broker.node.service for broker, _ in listeners}) > 1
        for number in dict.fromkeys(number for _, number in listeners):
            owners = [broker for broker, other in listeners if other == number]
            port = make_direct_port(owners[0], number, kind)
            if len(owners) == 1 and is_on_several_brokers:  # each broker has a number of its own
                yield port
            else:
                addresses = tuple(broker.node.address for broker in owners)
                yield replace(port, name="the brokers", addresses=addresses, dedicated_to=None)


def make_direct_port(broker: RunningBroker, number: int, kind: ListenerKind) -> PluginPort:
    """Describe a port at a broker's own address."""
    greeting = Greeting(
        protocol=kind.protocol,
        tls=kind.tls,
        sends_proxy=broker.expects_proxy(kind.protocol),
        path=broker.get_path(kind.protocol),
    )
    return PluginPort(
        name=broker.node.service,
        addresses=(broker.node.address,),
        number=number,
        greeting=greeting,
        dedicated_to=broker.node.service,
        may_want_certificate=broker.verifies_clients(kind),
    )


def greet_port(port: PluginPort) -> GreetingFailure | None:
    """Return None as soon as one of the port's addresses answers, or else the last failure."""
    for address in port.addresses:
        failure = greet(address, port.number, port.greeting)
        if failure is None:
            break
    return failure


def explain_refusal(port: PluginPort, failure: GreetingFailure) -> str | None:
    """Return why the port may rightly refuse the test client, if it may."""
    if port.is_missing or port.has_mismatch or failure.is_refused:
        return None
    if failure.wants_certificate or port.may_want_certificate:
        return NEEDS_CERTIFICATE
    return MAY_SELECT_CLIENTS if port.may_refuse else None


def choose_path(port: PluginPort, attempts: int) -> PluginPort:
    """Return the port with the first of its possible paths that a broker answers."""
    if not port.other_paths:
        return port
    for path in (port.greeting.path, *port.other_paths):
        candidate = replace(port, greeting=replace(port.greeting, path=path))
        if is_ever_answered(candidate, attempts):
            return candidate
    return port


def is_ever_answered(port: PluginPort, attempts: int) -> bool:
    return any(greet_port(port) is None for _ in range(attempts))


def find_unanswered(stage: Stage, ports: Sequence[PluginPort], within: Budget) -> dict[PluginPort, GreetingFailure]:
    """Return the ports that do not answer in time. They share the wait.

    One greeting per broker must be answered in a row, because a single one could miss the broker that is down.
    """
    failures: dict[PluginPort, GreetingFailure] = {}

    def greet_pending() -> bool:
        pending = list(failures or ports)  # all of them at first, and then those that have failed
        failures.clear()
        for port in pending:
            for _ in stage.cluster.nodes:
                if failure := greet_port(port):
                    failures[port] = failure
                    break
        return not failures

    matches_in_time(greet_pending, bool, what="answers at the ports of the plugins", within=within, every=0.5)
    return failures
