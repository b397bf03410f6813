"""Counts what a stack has. A list of known failures records the counts, so that a loss cannot pass as a repair."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.broker_routes import list_proxy_routes
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import management_ports
from pytest_rmqha.formats.rabbitmq.plugin_listeners import find_prometheus_port
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.whole_deployment import is_users_file

OTHER_BROKER_FILES = ("enabled_plugins", "rabbitmq-env.conf")
USUAL_MANAGEMENT_PORTS = (15672, 15671)
USUAL_PROMETHEUS_PORTS = (15692, 15691)
BALANCERS_WITH_PORT = "balancers with port {}"
SERVERS_BEHIND_PORT = "servers behind port {}"


def count_stack(files: Configuration, balancers: Sequence[Context]) -> dict[str, int]:
    """Return the counts that are not zero. Agreements store their names, so those cannot change."""
    counts = Counter(brokers=len(files.topology.brokers), balancers=len(files.topology.balancers))
    for broker in files.brokers:
        counts.update(f"brokers with {kind}" for kind in sorted(set(_list_kinds_of_files(files, broker))))
    counts["files of definitions"] = len({file.content for file in files.definitions if is_users_file(file, files)})

    for context in balancers:
        instances = [instance for instance in context.instances if files.topology.vip in instance.vips]
        counts["balancers that can hold the VIP"] += bool(instances)
        counts["balancers that track a check"] += any(instance.tracked.names for instance in context.instances)
    counts["other VIPs"] = len(files.other_vips)
    counts.update(_count_routes(files))
    return {name: count for name, count in counts.items() if count}


def follow_moved_ports(made_for: Mapping[str, int], files: Configuration) -> dict[str, int]:
    """Return the recorded counts, with those of the management UI and of Prometheus under their new ports.

    The list does not say what a port served, so each is recognised by the port that the brokers use for it. No other
    port is followed, because the applications that connect to it would have to move too.
    """
    routes = [route for route in list_proxy_routes(files.topology, files.members) if route.servers]
    served_ports = {route.route.port for route in routes}
    brokers = files.brokers.values()
    ui_ports = {*USUAL_MANAGEMENT_PORTS, *management_ports(brokers)}
    prometheus_ports = {*USUAL_PROMETHEUS_PORTS, *map(find_prometheus_port, brokers)}

    new_names = {}
    for ports in (ui_ports, prometheus_ports):
        fronts = {
            route.route.port for route in routes if any(server.port in ports for server in route.servers.values())
        }
        new_ports = sorted(port for port in fronts if BALANCERS_WITH_PORT.format(port) not in made_for)
        old_ports = sorted(port for port in ports - served_ports if BALANCERS_WITH_PORT.format(port) in made_for)
        for old_port, new_port in zip(old_ports, new_ports, strict=False):
            for name in (BALANCERS_WITH_PORT, SERVERS_BEHIND_PORT):
                new_names[name.format(old_port)] = name.format(new_port)
    return {new_names.get(name, name): count for name, count in made_for.items()}


def _list_kinds_of_files(files: Configuration, broker: str) -> Iterator[str]:
    for file in read_settings(files.members[broker]).files:
        if is_users_file(file, files):
            yield "Erlang settings" if file.target.endswith(".config") else "rabbitmq.conf"
    for file in files.members[broker]:
        if file.name in OTHER_BROKER_FILES and is_users_file(file, files):
            yield file.name


def _count_routes(files: Configuration) -> dict[str, int]:
    """Count for each port that leads to brokers its balancers, and the servers of the one that has the fewest."""
    servers: dict[int, dict[str, set[tuple[str, int]]]] = defaultdict(lambda: defaultdict(set))
    for route in list_proxy_routes(files.topology, files.members):
        for broker, server in route.servers.items():
            servers[route.route.port][route.proxy.service].add((broker, server.line))

    counts = {}
    for port, servers_by_balancer in sorted(servers.items()):
        counts[BALANCERS_WITH_PORT.format(port)] = len(servers_by_balancer)
        counts[SERVERS_BEHIND_PORT.format(port)] = min(map(len, servers_by_balancer.values()))
    return counts
