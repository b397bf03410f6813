"""Generates the Compose override through which the harness extends an ordinary Compose file.

It adds the load client, link proxies for each ordered pair of brokers, run labels, the selected images, and ``restart:
no``, so that a killed member stays down until the harness starts it.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.config.rabbitmq.broker_environment import may_be_set
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import KHEPRI_FLAG, MNESIA, Line
from pytest_rmqha.stack.hosts import LinkAddress, known_hosts
from pytest_rmqha.stack.network import NO_DNS, list_attached_services, network_settings
from pytest_rmqha.topology import Topology

DISTRIBUTION_PORTS = {"epmd": 4369, "dist": 25672}
COOKIE, OWN_COOKIE = "RABBITMQ_ERLANG_COOKIE", "RMQHA_ERLANG_COOKIE"
"""RabbitMQ and its CLI read the first variable; the second passes the run's cookie to Compose."""
DATA = "/var/lib/rabbitmq"
RUNNER_HOST, CLIENT_HOST, TOXIPROXY_HOST, LINK_FIRST = 198, 199, 200, 201
PROXY_VARIABLES = tuple(
    name for scheme in ("http", "https", "ftp", "all") for name in (f"{scheme}_proxy", f"{scheme}_proxy".upper())
)
"""Compose injects these from the Docker client's configuration; health checks would then ask a proxy that is out of reach."""


def link_addresses(topology: Topology) -> tuple[LinkAddress, ...]:
    """Return one address per ordered pair of brokers, starting at host 201 of the subnet."""
    return tuple(
        LinkAddress(source.service, target.service, host_address(topology, LINK_FIRST + number), target.address)
        for number, (source, target) in enumerate(topology.links)
    )


def require_free_addresses(topology: Topology, more_vips: Sequence[str] = ()) -> None:
    """Raise UserInputError if the harness's addresses do not fit into the subnet or are already in use."""
    last = LINK_FIRST + len(topology.links) - 1 if topology.links else CLIENT_HOST
    network = ipaddress.ip_network(topology.subnet)
    if last >= network.num_addresses - 1:
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet} with {len(topology.brokers)} brokers",
            f"a subnet with room for host numbers {RUNNER_HOST} to {last} (runner, load client and link proxies)",
            "use a larger subnet in the Compose file, or fewer brokers",
        )
    members = {m.address: m.service for m in topology.members}
    owners = {**members, topology.gateway: "the gateway"}
    owners.update(dict.fromkeys([*([topology.vip] if topology.vip else []), *more_vips], "a VIP"))
    proxies = (TOXIPROXY_HOST, *range(LINK_FIRST, last + 1)) if topology.links else ()
    for number in (RUNNER_HOST, CLIENT_HOST, *proxies):
        if (address := str(network[number])) in owners:
            raise UserInputError(
                f"address of {owners[address]}",
                address,
                f"an address outside {network[RUNNER_HOST]} to {network[last]}, which the harness reserves",
                f"give {owners[address]} another address in {topology.name}",
            )


def build_proxies(links: tuple[LinkAddress, ...]) -> list[dict[str, Any]]:
    """Return the body of Toxiproxy's ``/populate``: an epmd and a distribution proxy for each link."""
    return [
        {
            "name": link.proxy(name),
            "listen": f"{link.address}:{port}",
            "upstream": f"{link.upstream}:{port}",
            "enabled": True,
        }
        for link in links
        for name, port in DISTRIBUTION_PORTS.items()
    ]


def host_address(topology: Topology, number: int) -> str:
    return str(ipaddress.ip_network(topology.subnet)[number])


def flags_at_first_boot(line: Line) -> dict[str, str]:
    """Return the variables that keep a new broker on Mnesia where Khepri is the default; there is no way back.

    ``-khepri_db`` enables every stable flag except that one (rabbit_ff_controller.erl, enable_default_task/0, v4.2.0).
    """
    keeps_off = line.store == MNESIA and not line.store_is_by_default
    return {"RABBITMQ_FEATURE_FLAGS": f"-{KHEPRI_FLAG}"} if keeps_off else {}


def pin_distribution_port(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> dict[str, str]:
    """Pin the distribution port to the link proxies' port; it defaults to NODE_PORT + 20000 (rabbit_env.erl)."""
    stated = (
        may_be_set(name, files[broker.service], dict(broker.environment))
        for broker in topology.brokers
        for name in ("NODE_PORT", "DIST_PORT")
    )
    return {"RABBITMQ_DIST_PORT": str(DISTRIBUTION_PORTS["dist"])} if any(stated) else {}


def cookie_variable(topology: Topology) -> dict[str, str]:
    """Return the variable that replaces a cookie set in the Compose file with the run's cookie.

    The variable overrides the cookie file for the CLI tools, and from 3.9.4 on for the broker too. With different
    cookies they cannot connect (rabbit_env.erl, distribution.ex).
    """
    is_stated = any(dict(broker.environment).get(COOKIE) for broker in topology.brokers)
    return {COOKIE: f"${{{OWN_COOKIE}}}"} if is_stated else {}


def data_volumes(topology: Topology, compose: Mapping[str, Any]) -> dict[str, str]:
    """Return a data volume for each broker that has no named one, so that its container can be replaced.

    An image's anonymous volume would survive too, but it has no run label and would be left behind at teardown.
    """

    def has_data_mount(service: Mapping[str, Any]) -> bool:
        mounts = service.get("volumes") or ()
        return DATA in (service.get("tmpfs") or ()) or any(m.get("target") == DATA and m.get("source") for m in mounts)

    services = compose.get("services") or {}
    return {
        broker.service: f"rmqha-data-{broker.service}"
        for broker in topology.brokers
        if not has_data_mount(services.get(broker.service) or {})
    }


def override(
    topology: Topology,
    images: Mapping[str, str],
    labels: Mapping[str, str],
    links: tuple[LinkAddress, ...],
    compose: Mapping[str, Any],
    environment: Mapping[str, str] | None = None,
    nodes: Mapping[str, str] | None = None,
    data: Mapping[str, str] | None = None,
    other_vips: Sequence[str] = (),
    open_files: Mapping[str, int] | None = None,
) -> str:
    """Return the override as JSON, which Compose reads as YAML. Cleanup removes exactly what carries ``labels``.

    ``images`` and ``open_files`` (a default limit) are keyed by role; ``nodes`` (node names) and ``data`` (volumes) by
    broker. ``compose`` is the resolved Compose file, and ``environment`` is added to every broker's.
    """
    hosts = known_hosts(topology, links, nodes or {})
    services: dict[str, Any] = {service: {"labels": dict(labels)} for service in compose.get("services") or {}}
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            services[member.service] = {"image": images[role], "labels": dict(labels), "restart": "no"}
            if entries := hosts[member.service]:  # Compose 2.26 rejects an empty list when it merges another override
                services[member.service]["extra_hosts"] = [f"{name}:{address}" for name, address in entries]
    for broker in topology.brokers:
        if environment:
            services[broker.service]["environment"] = dict(environment)
        if data and broker.service in data:
            services[broker.service]["volumes"] = [f"{data[broker.service]}:{DATA}"]
    network = topology.network
    if links:
        services["rmqha-toxiproxy"] = {
            "image": images["toxiproxy"],
            "labels": {**labels, "rmqha.role": "toxiproxy"},
            "command": ["-host=0.0.0.0"],
            "sysctls": {"net.ipv4.ip_forward": 0},  # it holds the gateway's address
            "networks": {network: {"ipv4_address": host_address(topology, TOXIPROXY_HOST)}},
        }
    services["rmqha-client"] = {
        "image": images["client"],
        "labels": {**labels, "rmqha.role": "client"},
        "init": True,
        "stdin_open": True,
        "networks": {network: {"ipv4_address": host_address(topology, CLIENT_HOST)}},
    }
    stated_services = compose.get("services") or {}
    added = [name for name in ("rmqha-toxiproxy", "rmqha-client") if name in services]
    for name in [*list_attached_services(topology, compose), *added]:
        _add_defaults(services[name], stated_services.get(name) or {})
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            if open_files and "nofile" not in (stated_services[member.service].get("ulimits") or {}):
                services[member.service]["ulimits"] = {"nofile": dict.fromkeys(("soft", "hard"), open_files[role])}
    resources: dict[str, Any] = {
        kind: {key: {"labels": dict(labels)} for key, body in stated.items() if not (body or {}).get("external")}
        for kind in ("networks", "volumes")
        if (stated := compose.get(kind))
    }
    resources.setdefault("networks", {}).setdefault(network, {}).update(network_settings(topology, compose, other_vips))
    if data:
        resources["volumes"] = {
            **resources.get("volumes", {}),
            **{name: {"labels": dict(labels)} for name in data.values()},
        }
    return json.dumps({"services": services, **resources}, indent=2)


def _add_defaults(service: dict[str, Any], stated: Mapping[str, Any]) -> None:
    """Keep the machine's DNS servers and HTTP proxies out of a service, unless the Compose file names its own."""
    unset = {name: "" for name in PROXY_VARIABLES if name not in (stated.get("environment") or {})}
    service["environment"] = {**unset, **service.get("environment", {})}
    if not stated.get("dns"):
        service["dns"] = [NO_DNS]
