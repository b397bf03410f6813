"""Lists the ports for management and statistics that close. No message passes them, so they need no confirmation."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.nginx.nginx_routes import read_nginx_routes
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, management_ports
from pytest_rmqha.formats.rabbitmq.plugin_listeners import find_prometheus_port
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.entrances import list_proxy_entrances, map_listeners, quote_own_line
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, compare_proxies
from pytest_rmqha.rules.changes.revision import Revision


def find_closed_other_ports(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    listeners = map_listeners(deployed.files)

    def compare_proxy(old: str, new: str) -> Iterator[Loss]:
        messaging = {entrance.port for entrance in list_proxy_entrances(deployed.files, old, listeners)}
        remaining = _map_proxy_ports(tested.files, new)
        for port, line in _map_proxy_ports(deployed.files, old).items():
            if port not in messaging and port not in remaining:
                yield _describe(f"port {port}", line)

    def compare_broker(old: str, new: str) -> Iterator[Loss]:
        remaining = _name_broker_ports(tested.files, new)
        for name in _name_broker_ports(deployed.files, old):
            if name not in remaining:
                yield _describe(name, None)

    yield from compare_proxies(deployed, tested, compare_proxy)
    yield from compare_brokers(deployed, tested, compare_broker, with_added=False)


def _map_proxy_ports(files: Configuration, service: str) -> dict[int, QuotedLine]:
    member = get_member(files.members[service])
    if service not in files.balancers:
        return {route.port: quote_own_line(route.file, route.line) for route in read_nginx_routes(member)}
    ports = {}
    for bind in read_binds(member, member.environment):
        if bind.port is not None and not bind.host.startswith(LOOPBACK):
            ports[bind.port] = quote_own_line(bind.file, bind.line)
    return ports


def _name_broker_ports(files: Configuration, service: str) -> list[str]:
    member = files.members[service]
    names = [f"the management port {port}" for port in management_ports([member])]
    return [*names, f"the Prometheus port {find_prometheus_port(member)}"]


def _describe(name: str, line: QuotedLine | None) -> Loss:
    return Loss(subject=f"{name}: closed", text=f"{name} closes", before=line, needs_confirmation=False)
