"""What the harness adds to a topology: one generated override that compose merges.

It adds the load client, the link proxies with a name-mapped address for each ordered pair of brokers, run labels, the
images where the file states ``rmqha/…`` or an option says so, and ``restart: no``: a member that was killed comes back when
the harness lets it. A user's compose file stays an ordinary compose file.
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
from pytest_rmqha.stack.network import NO_DNS, attached, network_settings
from pytest_rmqha.topology import Topology

DISTRIBUTION_PORTS = {"epmd": 4369, "dist": 25672}
COOKIE, OWN_COOKIE = "RABBITMQ_ERLANG_COOKIE", "RMQHA_ERLANG_COOKIE"
"""What a broker and its command line take for their cookie, and the variable by which compose is told the run's own."""
DATA = "/var/lib/rabbitmq"
RUNNER_HOST, CLIENT_HOST, TOXIPROXY_HOST, LINK_FIRST = 198, 199, 200, 201
PROXY_VARIABLES = tuple(
    spelling
    for scheme in ("http", "https", "ftp", "all")
    for spelling in (f"{scheme}_proxy", f"{scheme}_proxy".upper())
)
"""Compose injects these from the Docker client's configuration; health checks would then ask a proxy that is out of reach."""


def link_addresses(topology: Topology) -> tuple[LinkAddress, ...]:
    """One address per ordered pair of brokers, from .201 of the topology's subnet on; none of a single broker."""
    pairs = [(a, b) for a in topology.brokers for b in topology.brokers if a != b]
    return tuple(
        LinkAddress(source.service, target.service, host_of(topology, LINK_FIRST + number), target.address)
        for number, (source, target) in enumerate(pairs)
    )


def refuse_without_room(topology: Topology, more_vips: Sequence[str] = ()) -> None:
    """UserInputError when the addresses that the harness adds don't fit into the subnet or are somebody's already."""
    last = LINK_FIRST + len(topology.links) - 1 if topology.links else CLIENT_HOST
    network = ipaddress.ip_network(topology.subnet)
    if last >= network.num_addresses - 1:
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet} with {len(topology.brokers)} brokers",
            f"one with room for addresses number {RUNNER_HOST} to {last} (runner, load client and link proxies)",
            "give the network of the compose file a larger subnet, or take fewer brokers",
        )
    members = {m.address: m.service for m in topology.members}
    theirs = {**members, topology.gateway: "the gateway"}
    theirs.update(dict.fromkeys([*([topology.vip] if topology.vip else []), *more_vips], "a VIP"))
    for number in (
        RUNNER_HOST,
        CLIENT_HOST,
        *((TOXIPROXY_HOST, *range(LINK_FIRST, last + 1)) if topology.links else ()),
    ):
        if (address := str(network[number])) in theirs:
            raise UserInputError(
                f"address of {theirs[address]}",
                address,
                f"addresses outside of {network[RUNNER_HOST]} to {network[last]}, which the harness gives to its own",
                f"give {theirs[address]} another address in {topology.name}",
            )


def proxies_for(links: tuple[LinkAddress, ...]) -> list[dict[str, Any]]:
    """The body of toxiproxy's /populate: an epmd and a distribution proxy for each link."""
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


def host_of(topology: Topology, number: int) -> str:
    return str(ipaddress.ip_network(topology.subnet)[number])


def flags_at_first_boot(line: Line) -> dict[str, str]:
    """Variables that keep a blank broker off Khepri where that is its default: once on it, it can't go back to Mnesia.

    ``-khepri_db``: every stable flag but this one (rabbit_ff_controller.erl, enable_default_task/0 of v4.2.0).
    """
    keeps_off = line.store == MNESIA and not line.store_is_by_default
    return {"RABBITMQ_FEATURE_FLAGS": f"-{KHEPRI_FLAG}"} if keeps_off else {}


def usual_distribution_port(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> dict[str, str]:
    """Keeps distribution where the link proxies listen: it would follow a stated RABBITMQ_NODE_PORT, 20000 above
    (rabbit_env.erl). ``files``: service -> its files.
    """
    stated = (
        may_be_set(name, files[broker.service], dict(broker.environment))
        for broker in topology.brokers
        for name in ("NODE_PORT", "DIST_PORT")
    )
    return {"RABBITMQ_DIST_PORT": str(DISTRIBUTION_PORTS["dist"])} if any(stated) else {}


def own_cookie(topology: Topology) -> dict[str, str]:
    """The run's cookie where the compose file states one, which would win over the file that each run makes.

    Of the command line always, and since 3.9.4 of the broker, too: with two cookies neither lets the other in (rabbit_env.erl,
    distribution.ex).
    """
    is_stated = any(dict(broker.environment).get(COOKIE) for broker in topology.brokers)
    return {COOKIE: f"${{{OWN_COOKIE}}}"} if is_stated else {}


def data_volumes(topology: Topology, compose: Mapping[str, Any]) -> dict[str, str]:
    """broker -> a volume for its data folder, where the compose file has none with a name there.

    For brokers whose containers are replaced: an image's anonymous volume would be taken over, too, but no label says whose it is,
    and it would stay when the stack is taken down.
    """

    def has_its_own(service: Mapping[str, Any]) -> bool:
        mounts = service.get("volumes") or ()
        return DATA in (service.get("tmpfs") or ()) or any(m.get("target") == DATA and m.get("source") for m in mounts)

    services = compose.get("services") or {}
    return {
        broker.service: f"rmqha-data-{broker.service}"
        for broker in topology.brokers
        if not has_its_own(services.get(broker.service) or {})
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
    """The override as JSON text (compose reads JSON as YAML). ``images``: role -> tag; ``compose``: the file as compose reads it;
    ``environment``: what every broker is told beside what that file says; ``nodes``: broker -> its Erlang node; ``data``: broker ->
    volume of its data folder; ``open_files``: role -> limit, for members that set none.

    ``labels`` go on everything that the file makes: clean-up removes what has them, and nothing else.
    """
    hosts = known_hosts(topology, links, nodes or {})
    services: dict[str, Any] = {service: {"labels": dict(labels)} for service in compose.get("services") or {}}
    for broker in topology.brokers:
        services[broker.service] = {
            "image": images["broker"],
            "labels": dict(labels),
            "restart": "no",
            **_extra_hosts(hosts[broker.service]),
            **({"environment": dict(environment)} if environment else {}),
            **({"volumes": [f"{data[broker.service]}:{DATA}"]} if data and broker.service in data else {}),
        }
    for balancer in topology.balancers:
        services[balancer.service] = {
            "image": images["balancer"],
            "labels": dict(labels),
            "restart": "no",
            **_extra_hosts(hosts[balancer.service]),
        }
    network = topology.network
    if links:
        services["rmqha-toxiproxy"] = {
            "image": images["toxiproxy"],
            "labels": {**labels, "rmqha.role": "toxiproxy"},
            "command": ["-host=0.0.0.0"],
            "sysctls": {"net.ipv4.ip_forward": 0},  # it holds the gateway's address
            "networks": {network: {"ipv4_address": host_of(topology, TOXIPROXY_HOST)}},
        }
    services["rmqha-client"] = {
        "image": images["client"],
        "labels": {**labels, "rmqha.role": "client"},
        "init": True,
        "stdin_open": True,
        "networks": {network: {"ipv4_address": host_of(topology, CLIENT_HOST)}},
    }
    stated_services = compose.get("services") or {}
    for name in [
        *attached(topology, compose),
        *(name for name in ("rmqha-toxiproxy", "rmqha-client") if name in services),
    ]:
        _add_defaults(services[name], stated_services.get(name) or {})
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            if open_files and "nofile" not in (stated_services[member.service].get("ulimits") or {}):
                services[member.service]["ulimits"] = {"nofile": dict.fromkeys(("soft", "hard"), open_files[role])}
    made: dict[str, Any] = {
        kind: {key: {"labels": dict(labels)} for key, body in stated.items() if not (body or {}).get("external")}
        for kind in ("networks", "volumes")
        if (stated := compose.get(kind))
    }
    made.setdefault("networks", {}).setdefault(network, {}).update(network_settings(topology, compose, other_vips))
    if data:
        made["volumes"] = {**made.get("volumes", {}), **{name: {"labels": dict(labels)} for name in data.values()}}
    return json.dumps({"services": services, **made}, indent=2)


def _extra_hosts(hosts: Sequence[tuple[str, str]]) -> dict[str, list[str]]:
    """Omit an empty list: Compose 2.26 rejects it when it merges a further override file."""
    return {"extra_hosts": [f"{name}:{address}" for name, address in hosts]} if hosts else {}


def _add_defaults(service: dict[str, Any], stated: Mapping[str, Any]) -> None:
    """Keep the machine's DNS servers and HTTP proxies out of a service, unless the Compose file names its own."""
    unset = {name: "" for name in PROXY_VARIABLES if name not in (stated.get("environment") or {})}
    service["environment"] = {**unset, **service.get("environment", {})}
    if not stated.get("dns"):
        service["dns"] = [NO_DNS]
