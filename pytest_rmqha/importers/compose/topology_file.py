"""Builds the topology of a Compose file that runs as it is written.

Its services are read like those of a deployment. But nothing is inferred or replaced, so the file must state each role,
name and address.
"""

from __future__ import annotations

import ipaddress
import posixpath
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.formats.compose.syntax import Tree, expand_service
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, list_candidates
from pytest_rmqha.importers.compose.container_settings import PLACEHOLDER_ADDRESS, SHIPPED_IMAGE_PREFIX, get_nested
from pytest_rmqha.importers.compose.members.mounts import SECRETS_FOLDER, list_volumes
from pytest_rmqha.importers.compose.network.network import require_unique
from pytest_rmqha.importers.compose.topology_safety import (
    reject_config_overrides,
    reject_external_data,
    reject_hiding_mounts,
)
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, HostSpec, Pairs, Topology

ROLES = ("broker", "balancer", "client", "toxiproxy")
NODE_TYPES = ("disc", "ram")


def from_compose(config: Mapping[str, Any], name: str) -> Topology:
    """Return the topology in the result of ``read_project`` or of ``docker compose config``.

    Raise UserInputError if a label, name or address is missing or conflicts, or if a setting is unsafe.
    """
    declared_services = config.get("services") or {}
    services = {service: _normalise_service(body) for service, body in declared_services.items()}
    try:
        return _build_topology({**config, "services": services}, name)
    except UserInputError as error:
        error.what += f" in topology {name}"
        raise


def _normalise_service(declared: Tree) -> Tree:
    """Return the service in the syntax of ``read_project``, with text for each variable and label."""
    body = expand_service(declared, Path.cwd())
    body.pop("build", None)  # only what the file itself states is examined
    for key in ("environment", "labels"):
        body[key] = {name: "" if value is None else str(value) for name, value in body.get(key, {}).items()}
    return body


def _build_topology(project: Tree, name: str) -> Topology:
    services = list_candidates(project)
    brokers = [service for service in services if _read_role(service) == "broker"]
    balancers = [service for service in services if _read_role(service) == "balancer"]
    if not brokers:
        got = f"none among {join_names(services)}" if services else "no services"
        expected = "at least one service with the label rmqha.role: broker"
        raise UserInputError("brokers", got, expected, "add the label to each service that runs RabbitMQ")
    members = brokers + balancers
    _reject_swarm_features(project, members)

    network = _read_network(members)
    neighbours = [service for service in services if network in service.networks and service not in members]
    _reject_unlabelled_members(neighbours, members, network)
    subnet, gateway = _read_subnet(project, network)
    hosts = {member.name: _read_host(member, network, subnet) for member in members}
    vip = _read_vip(balancers, subnet)
    _require_unique_addresses(members + neighbours, network, gateway=gateway, vip=vip)
    require_unique("host name", {member.name: member.hostname for member in members})

    for member in members:
        reject_hiding_mounts(member)
        reject_config_overrides(member)
    for service in services:
        reject_external_data(service)

    dns_names = _list_dns_names(members, neighbours, network)
    return Topology(
        name=name,
        brokers=tuple(_read_broker(broker, hosts[broker.name], dns_names) for broker in brokers),
        balancers=tuple(_read_balancer(balancer, hosts[balancer.name], dns_names) for balancer in balancers),
        vip=vip,
        subnet=str(subnet),
        gateway=gateway,
        network=network,
        images=_read_custom_images("broker", brokers) + _read_custom_images("balancer", balancers),
        declared_hosts=tuple(hosts.values()),
    )


def _read_broker(broker: Candidate, host: HostSpec, dns_names: Pairs) -> BrokerSpec:
    hint = "; without the label a broker is a disc node"
    return BrokerSpec(
        service=broker.name,
        hostname=host.name,
        address=host.address,
        node_type=_read_choice(broker, "rmqha.node-type", choices=NODE_TYPES, hint=hint) or "disc",
        environment=tuple(broker.environment.items()),
        mounts=list_read_only_mounts(broker.project, broker.name),
        hosts=broker.extra_hosts + dns_names,
    )


def _read_balancer(balancer: Candidate, host: HostSpec, dns_names: Pairs) -> BalancerSpec:
    return BalancerSpec(
        service=balancer.name,
        hostname=host.name,
        address=host.address,
        nofile=balancer.nofile,
        environment=tuple(balancer.environment.items()),
        mounts=list_read_only_mounts(balancer.project, balancer.name),
        hosts=balancer.extra_hosts + dns_names,
    )


def _read_host(member: Candidate, network: str, subnet: ipaddress.IPv4Network) -> HostSpec:
    """Return a member's host, which takes over the settings of the member's network namespace."""
    address = _read_address(member, network, subnet)
    if not member.body.get("hostname"):
        expected = "a host name, which brokers and balancers use to find each other"
        remedy = f"add 'hostname: {member.name}' to the service"
        raise UserInputError(f"host name of service {member.name}", "none", expected, remedy)
    nameservers = tuple(member.body.get("dns", ()))
    return HostSpec(name=member.hostname, address=address, sysctls=member.network_sysctls, nameservers=nameservers)


def list_read_only_mounts(project: Mapping[str, Any], service: str) -> Pairs:
    """Return (source, target) for a service's read-only bind mounts and its ``configs`` and ``secrets`` files."""
    body = project["services"][service]
    mounts = []
    for mount in list_volumes(body, project):
        if mount.get("type") == "bind" and mount.get("read_only"):
            mounts.append((mount["source"], mount["target"]))
    for section in ("configs", "secrets"):
        for reference in body.get(section, ()):
            if file := get_nested(project, section, reference["source"], "file"):
                mounts.append((str(file), posixpath.join(SECRETS_FOLDER, str(reference["target"]))))
    return tuple(mounts)


def _list_dns_names(members: list[Candidate], neighbours: list[Candidate], network: str) -> Pairs:
    """Return (name, address) for the aliases and the other services that the engine's DNS resolves on the network."""
    addresses = {}
    for service in members + neighbours:
        names = [] if service in members else [service.name]
        names.append(service.body.get("container_name", ""))
        names.extend(service.networks[network].get("aliases") or ())
        for name in names:
            if name:
                addresses[str(name)] = service.addresses.get(network, PLACEHOLDER_ADDRESS)
    return tuple(addresses.items())


def _read_custom_images(role: str, members: Sequence[Candidate]) -> Pairs:
    """Return (role, image) if the members of a role use an image of the user's. All must use the same image."""
    service_by_image = {member.image: member.name for member in members if member.image}
    custom_images = [image for image in service_by_image if not image.startswith(SHIPPED_IMAGE_PREFIX)]
    if custom_images and len(service_by_image) > 1:
        got = ", ".join(f"{image} ({service})" for image, service in service_by_image.items())
        remedy = "use the same image in each service; mixed versions are not supported"
        raise UserInputError(f"images of the {role}s", got, f"one image for all {role}s", remedy)
    return tuple((role, image) for image in custom_images)


def _reject_swarm_features(project: Tree, members: Sequence[Candidate]) -> None:
    """Raise UserInputError for replicas, host name templates and overlay networks."""
    expected = "one container with its own host name and address"
    remedy = "define a separate service for each broker and balancer"
    for member in members:
        if member.replicas != "1":
            raise UserInputError(f"service {member.name}", f"{member.replicas} replicas", expected, remedy)
        if "{{" in member.hostname:
            got = f"host name {member.hostname}, a template that only Swarm expands"
            raise UserInputError(f"service {member.name}", got, expected, remedy)

    networks = project.get("networks")
    if not isinstance(networks, Mapping):
        return
    for network in networks:
        if get_nested(networks, network, "driver") == "overlay":
            expected = "bridge, because all services run on one machine"
            raise UserInputError(f"driver of network {network}", "overlay", expected, "remove it")


def _reject_unlabelled_members(neighbours: Sequence[Candidate], members: Sequence[Candidate], network: str) -> None:
    """Raise UserInputError for a service with a member's image and network but no role: it would run untested."""
    member_by_image = {member.image: member for member in members if member.image}
    for service in neighbours:
        member = member_by_image.get(service.image)
        if member is not None and _read_role(service) is None:
            expected = f"{_read_role(member)}, as on {member.name}, which uses the same image"
            remedy = f"add the label, or remove the service from network {network} if it is not part of the stack"
            raise UserInputError(f"label rmqha.role of service {service.name}", "none", expected, remedy)


def _read_role(service: Candidate) -> str | None:
    hint = ", or remove the label if the service is not part of the stack"
    return _read_choice(service, "rmqha.role", choices=ROLES, hint=hint)


def _read_choice(service: Candidate, key: str, choices: Sequence[str], hint: str) -> str | None:
    """Return a label that must be one of ``choices``, if it is set. ``hint`` ends the remedy."""
    value: str | None = service.body["labels"].get(key)
    if value is not None and value not in choices:
        remedy = suggest(value, choices, "correct the label") + hint
        raise UserInputError(f"label {key} of service {service.name}", value, ", ".join(choices), remedy)
    return value


def _read_network(members: Sequence[Candidate]) -> str:
    """Return the one network to which all members are attached."""
    shared_network = _read_single_network(members[0])
    for member in members:
        network = _read_single_network(member)
        if network != shared_network:
            what = f"network of service {member.name}"
            expected = f"{shared_network}, the network of service {members[0].name}"
            raise UserInputError(what, network, expected, "put all brokers and balancers on one network")
    return shared_network


def _read_single_network(member: Candidate) -> str:
    networks = list(member.networks)
    if len(networks) != 1:
        remedy = "keep one network, with an ipv4_address; a second one would bypass network faults"
        raise UserInputError(f"networks of service {member.name}", ", ".join(networks) or "none", "exactly one", remedy)
    return networks[0]


def _read_subnet(project: Tree, network: str) -> tuple[ipaddress.IPv4Network, str]:
    """Return the network's subnet and its gateway."""
    pools = get_nested(project, "networks", network, "ipam", "config") or []
    what = f"subnet of network {network}"
    remedy = "give the network one ipam subnet, e.g. 198.18.40.0/24"
    if len(pools) != 1 or not pools[0].get("subnet"):
        got = ", ".join(str(pool.get("subnet")) for pool in pools) if pools else "none"
        raise UserInputError(what, got, "exactly one IPv4 subnet", remedy)
    try:
        subnet = ipaddress.IPv4Network(pools[0]["subnet"])
    except ValueError as error:
        raise UserInputError(what, str(pools[0]["subnet"]), "an IPv4 subnet", f"{remedy} ({error})") from None

    default_gateway = subnet[1] if subnet.num_addresses > 1 else subnet[0]
    gateway = str(pools[0].get("gateway") or default_gateway)
    return subnet, _require_in_subnet(f"gateway of network {network}", gateway, subnet)


def _require_in_subnet(what: str, address: str, subnet: ipaddress.IPv4Network) -> str:
    try:
        parsed = ipaddress.IPv4Address(address)
    except ValueError:
        raise UserInputError(what, address, f"an IPv4 address in {subnet}", "correct the address") from None
    if parsed not in subnet:
        remedy = "correct the address or the subnet of the network"
        raise UserInputError(what, address, f"an address in {subnet}", remedy)
    if parsed in (subnet.network_address, subnet.broadcast_address):
        expected = f"neither the first nor the last address of {subnet}"
        raise UserInputError(what, address, expected, "choose another address")
    return address


def _read_address(member: Candidate, network: str, subnet: ipaddress.IPv4Network) -> str:
    what = f"address of service {member.name}"
    address = member.addresses.get(network)
    if not address:
        example = f"networks: {{{network}: {{ipv4_address: ...}}}}"
        remedy = f"add '{example}', because configuration files refer to fixed addresses"
        raise UserInputError(what, "none", f"an address in {subnet}", remedy)
    return _require_in_subnet(what, address, subnet)


def _read_vip(balancers: Sequence[Candidate], subnet: ipaddress.IPv4Network) -> str | None:
    """Return the VIP that all balancers name, or None if there are no balancers."""
    if not balancers:
        return None
    vip = _read_vip_label(balancers[0])
    for balancer in balancers:
        label = _read_vip_label(balancer)
        what = f"label rmqha.vip of balancer {balancer.name}"
        if not label:
            remedy = "set the label to the VIP that keepalived manages, the same on each balancer"
            raise UserInputError(what, "none", f"an address in {subnet}", remedy)
        if label != vip:
            expected = f"{vip}, as on balancer {balancers[0].name}"
            raise UserInputError(what, label, expected, "name the same VIP on each balancer")

    what = "label rmqha.vip"
    if "," in vip:
        remedy = "name the address that clients use to reach the brokers"
        raise UserInputError(what, vip, "one address, because only one VIP can be tested", remedy)
    return _require_in_subnet(what, vip, subnet)


def _read_vip_label(balancer: Candidate) -> str:
    return str(balancer.body["labels"].get("rmqha.vip", "")).replace(" ", "")


def _require_unique_addresses(services: Sequence[Candidate], network: str, *, gateway: str, vip: str | None) -> None:
    address_by_owner = {"the gateway": gateway}
    for service in services:
        if network in service.addresses:
            address_by_owner[service.name] = service.addresses[network]
    if vip:
        address_by_owner["the VIP"] = vip
    require_unique("address", address_by_owner)
