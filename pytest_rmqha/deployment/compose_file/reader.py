"""Builds a topology from the output of ``docker compose config --format json``, and rejects anything ambiguous.

Throughout, ``name`` is the topology's name, which errors quote, and ``body`` is the definition of a service.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pytest_rmqha.deployment.compose_file.container_settings import (
    get_nested,
    list_dns_names,
    list_read_only_mounts,
    read_extra_hosts,
    read_pairs,
    reject_config_overrides,
    reject_swarm_features,
    reject_unsafe_mounts,
)
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, HostSpec, Pairs, Topology

MEMBER_ROLES = ("broker", "balancer")
ROLES = (*MEMBER_ROLES, "client", "toxiproxy")
NODE_TYPES = ("disc", "ram")
SHIPPED_IMAGE_PREFIX = "rmqha/"


def from_compose(config: Mapping[str, Any], name: str) -> Topology:
    """Return the topology in ``config``. Raise UserInputError if a label, name or address is missing or conflicts."""
    services = _read_services(name, config)
    roles = {service: _read_role(name, service, body) for service, body in services.items()}
    brokers = {service: body for service, body in services.items() if roles[service] == "broker"}
    balancers = {service: body for service, body in services.items() if roles[service] == "balancer"}
    if not brokers:
        expected = "at least one service with the label rmqha.role: broker"
        remedy = "add the label to each service that runs RabbitMQ"
        raise UserInputError(
            f"brokers of topology {name}",
            f"none among {_format_names(services)}" if services else "no services",
            expected,
            remedy,
        )
    members = brokers | balancers
    reject_swarm_features(name, config, services, members)

    network = _read_network(name, members)
    _reject_unlabelled_members(name, services, roles, network)
    subnet, gateway = _read_subnet(name, network, config)
    addresses = {service: _read_address(name, service, body, network, subnet) for service, body in members.items()}
    vip = _read_vip(name, balancers, subnet)
    _require_unique_addresses(name, services, network, addresses, gateway=gateway, vip=vip)

    reject_unsafe_mounts(name, config, members)
    reject_config_overrides(name, services, members)
    hostnames = {service: _read_hostname(name, service, body) for service, body in members.items()}
    _require_unique(name, hostnames.items(), "host name")

    hosts = {service: _read_host(hostnames[service], addresses[service], body) for service, body in members.items()}
    dns_names = list_dns_names(config, network, members)
    return Topology(
        name=name,
        brokers=tuple(_read_broker(name, config, service, hosts[service], dns_names) for service in brokers),
        balancers=tuple(_read_balancer(config, service, hosts[service], dns_names) for service in balancers),
        vip=vip,
        subnet=str(subnet),
        gateway=gateway,
        network=network,
        images=_read_custom_images(name, "broker", brokers) + _read_custom_images(name, "balancer", balancers),
        declared_hosts=tuple(hosts.values()),
    )


def _read_broker(name: str, config: Mapping[str, Any], service: str, host: HostSpec, dns_names: Pairs) -> BrokerSpec:
    body = config["services"][service]
    hint = "; without the label a broker is a disc node"
    return BrokerSpec(
        service=service,
        hostname=host.name,
        address=host.address,
        node_type=_read_choice(name, service, body, "rmqha.node-type", choices=NODE_TYPES, hint=hint) or "disc",
        environment=read_pairs(body, "environment"),
        mounts=list_read_only_mounts(config, service),
        hosts=read_extra_hosts(body) + dns_names,
    )


def _read_balancer(config: Mapping[str, Any], service: str, host: HostSpec, dns_names: Pairs) -> BalancerSpec:
    body = config["services"][service]
    return BalancerSpec(
        service=service,
        hostname=host.name,
        address=host.address,
        nofile=read_nofile(body),
        environment=read_pairs(body, "environment"),
        mounts=list_read_only_mounts(config, service),
        hosts=read_extra_hosts(body) + dns_names,
    )


def _read_host(hostname: str, address: str, body: Mapping[str, Any]) -> HostSpec:
    """Return a member's host, which takes over the settings of the member's network namespace."""
    dns = body.get("dns") or ()
    nameservers = (dns,) if isinstance(dns, str) else tuple(dns)
    sysctls = tuple((key, value) for key, value in read_pairs(body, "sysctls") if key.startswith("net."))
    return HostSpec(name=hostname, address=address, sysctls=sysctls, nameservers=nameservers)


def _read_custom_images(name: str, role: str, members: Mapping[str, Any]) -> Pairs:
    """Return (role, image) if the members of a role use an image of the user's. All must use the same image."""
    service_by_image = {str(body["image"]): service for service, body in members.items() if body.get("image")}
    custom_images = [image for image in service_by_image if not image.startswith(SHIPPED_IMAGE_PREFIX)]
    if custom_images and len(service_by_image) > 1:
        got = _format_names(f"{image} ({service})" for image, service in service_by_image.items())
        remedy = "use the same image in each service; mixed versions are not supported"
        raise UserInputError(f"images of the {role}s of topology {name}", got, f"one image for all {role}s", remedy)
    return tuple((role, image) for image in custom_images)


def read_nofile(service: Mapping[str, Any]) -> tuple[int, int] | None:
    """Return the soft and hard limit of open files. Compose has already validated the value."""
    declared = get_nested(service, "ulimits", "nofile")
    if declared is None:
        return None
    if isinstance(declared, Mapping):
        return int(declared["soft"]), int(declared["hard"])
    return int(declared), int(declared)


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(names) or "no services"


def _read_services(name: str, config: Mapping[str, Any]) -> Mapping[str, Mapping[str, Any]]:
    services = config.get("services") or {}
    if not isinstance(services, Mapping) or not all(isinstance(body or {}, Mapping) for body in services.values()):
        got = "something other than a mapping of services"
        expected = "service names, each with a mapping of image, hostname, labels and networks"
        raise UserInputError(f"services of topology {name}", got, expected, "correct the Compose file")
    return {str(service): body or {} for service, body in services.items()}


def _reject_unlabelled_members(
    name: str, services: Mapping[str, Any], roles: Mapping[str, str | None], network: str
) -> None:
    """Raise UserInputError for a service with a member's image and network but no role: it would run untested."""
    member_by_image = {}
    for service, body in services.items():
        if roles[service] in MEMBER_ROLES and body.get("image"):
            member_by_image[body["image"]] = service

    for service, body in services.items():
        member = member_by_image.get(body.get("image"))
        networks = body.get("networks") or {}
        if roles[service] is None and member is not None and network in networks:
            expected = f"{roles[member]}, as on {member}, which uses the same image"
            remedy = f"add the label, or remove the service from network {network} if it is not part of the stack"
            raise UserInputError(f"label rmqha.role of service {service} in topology {name}", "none", expected, remedy)


def _read_labels(body: Mapping[str, Any]) -> dict[str, str]:
    return dict(read_pairs(body, "labels"))


def _read_role(name: str, service: str, body: Mapping[str, Any]) -> str | None:
    hint = ", or remove the label if the service is not part of the stack"
    return _read_choice(name, service, body, "rmqha.role", choices=ROLES, hint=hint)


def _read_choice(
    name: str, service: str, body: Mapping[str, Any], key: str, choices: Sequence[str], hint: str
) -> str | None:
    """Return a label that must be one of ``choices``, if it is set. ``hint`` ends the remedy."""
    value = _read_labels(body).get(key)
    if value is not None and value not in choices:
        remedy = suggest(value, choices, "correct the label") + hint
        raise UserInputError(f"label {key} of service {service} in topology {name}", value, ", ".join(choices), remedy)
    return value


def _read_hostname(name: str, service: str, body: Mapping[str, Any]) -> str:
    hostname = body.get("hostname")
    if not hostname:
        what = f"host name of service {service} in topology {name}"
        expected = "a host name, which brokers and balancers use to find each other"
        raise UserInputError(what, "none", expected, f"add 'hostname: {service}' to the service")
    return str(hostname)


def _read_network(name: str, members: Mapping[str, Any]) -> str:
    """Return the one network to which all members are attached."""
    first_service, *other_services = members
    shared_network = _read_single_network(name, first_service, members[first_service])
    for service in other_services:
        network = _read_single_network(name, service, members[service])
        if network != shared_network:
            what = f"network of service {service} in topology {name}"
            expected = f"{shared_network}, the network of service {first_service}"
            raise UserInputError(what, network, expected, "put all brokers and balancers on one network")
    return shared_network


def _read_single_network(name: str, service: str, body: Mapping[str, Any]) -> str:
    networks: list[str] = list(body.get("networks") or {})
    if len(networks) != 1:
        got = _format_names(networks) if networks else "none"
        remedy = "keep one network, with an ipv4_address; a second one would bypass network faults"
        raise UserInputError(f"networks of service {service} in topology {name}", got, "exactly one", remedy)
    return networks[0]


def _read_subnet(name: str, network: str, config: Mapping[str, Any]) -> tuple[ipaddress.IPv4Network, str]:
    """Return the network's subnet and its gateway."""
    pools = get_nested(config, "networks", network, "ipam", "config") or []
    what = f"subnet of network {network} in topology {name}"
    remedy = "give the network one ipam subnet, e.g. 198.18.40.0/24"
    if len(pools) != 1 or not pools[0].get("subnet"):
        got = _format_names(str(pool.get("subnet")) for pool in pools) if pools else "none"
        raise UserInputError(what, got, "exactly one IPv4 subnet", remedy)
    try:
        subnet = ipaddress.IPv4Network(pools[0]["subnet"])
    except ValueError as error:
        raise UserInputError(what, str(pools[0]["subnet"]), "an IPv4 subnet", f"{remedy} ({error})") from None

    default_gateway = subnet[1] if subnet.num_addresses > 1 else subnet[0]
    gateway = str(pools[0].get("gateway") or default_gateway)
    return subnet, _require_in_subnet(f"gateway of network {network} in topology {name}", gateway, subnet)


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


def _read_address(name: str, service: str, body: Mapping[str, Any], network: str, subnet: ipaddress.IPv4Network) -> str:
    what = f"address of service {service} in topology {name}"
    address = get_nested(body, "networks", network, "ipv4_address")
    if not address:
        example = f"networks: {{{network}: {{ipv4_address: ...}}}}"
        remedy = f"add '{example}', because configuration files refer to fixed addresses"
        raise UserInputError(what, "none", f"an address in {subnet}", remedy)
    return _require_in_subnet(what, str(address), subnet)


def _read_vip(name: str, balancers: Mapping[str, Any], subnet: ipaddress.IPv4Network) -> str | None:
    """Return the VIP that all balancers name, or None if there are no balancers."""
    if not balancers:
        return None
    first_balancer = next(iter(balancers))
    vip = _read_vip_label(balancers[first_balancer])
    for service, body in balancers.items():
        label = _read_vip_label(body)
        what = f"label rmqha.vip of balancer {service} in topology {name}"
        if not label:
            remedy = "set the label to the VIP that keepalived manages, the same on each balancer"
            raise UserInputError(what, "none", f"an address in {subnet}", remedy)
        if label != vip:
            expected = f"{vip}, as on balancer {first_balancer}"
            raise UserInputError(what, label, expected, "name the same VIP on each balancer")

    what = f"label rmqha.vip of topology {name}"
    if "," in vip:
        remedy = "name the address that clients use to reach the brokers"
        raise UserInputError(what, vip, "one address, because only one VIP can be tested", remedy)
    return _require_in_subnet(what, vip, subnet)


def _read_vip_label(body: Mapping[str, Any]) -> str:
    return _read_labels(body).get("rmqha.vip", "").replace(" ", "")


def _require_unique_addresses(
    name: str,
    services: Mapping[str, Any],
    network: str,
    member_addresses: Mapping[str, str],
    *,
    gateway: str,
    vip: str | None,
) -> None:
    """Raise UserInputError if two of the gateway, the members, the other services and the VIP share an address."""
    owners = [("the gateway", gateway), *member_addresses.items()]
    for service, body in services.items():
        address = get_nested(body, "networks", network, "ipv4_address")
        if address and service not in member_addresses:
            owners.append((service, str(address)))
    if vip:
        owners.append(("the VIP", vip))
    _require_unique(name, owners, "address")


def _require_unique(name: str, owners: Iterable[tuple[str, str]], what: str) -> None:
    """Raise UserInputError if two of the (owner, value) pairs have the same value."""
    owner_by_value: dict[str, str] = {}
    for owner, value in owners:
        if value in owner_by_value:
            expected = f"a unique {what}, but {owner_by_value[value]} already uses this one"
            remedy = f"give each service its own {what}"
            raise UserInputError(f"{what} of {owner} in topology {name}", value, expected, remedy)
        owner_by_value[value] = owner
