"""Builds a topology from the output of ``docker compose config --format json``, and rejects anything ambiguous."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pytest_rmqha.config.compose.container_settings import (
    list_dns_names,
    read_container_settings,
    read_pairs,
    reject_config_overrides,
    reject_swarm_features,
    reject_unsafe_mounts,
)
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, HostSpec, Topology

ROLES = ("broker", "balancer", "client", "toxiproxy")
NODE_TYPES = ("disc", "ram")
SHIPPED_IMAGE_PREFIX = "rmqha/"


def from_compose(config: Mapping[str, Any], name: str) -> Topology:
    """Return the topology in ``config``. Raise UserInputError if a label, name or address is missing or conflicts."""
    services = _read_services(name, config)
    labels = {service: dict(read_pairs(body, "labels")) for service, body in services.items()}
    hint = ", or remove the label if the service is not part of the stack"
    roles = {s: _read_choice(name, s, labels[s], "rmqha.role", ROLES, hint) for s in services}
    brokers = [s for s, role in roles.items() if role == "broker"]
    balancers = [s for s, role in roles.items() if role == "balancer"]
    if not brokers:
        expected = "at least one service with the label rmqha.role: broker"
        remedy = "add the label to each service that runs RabbitMQ"
        raise UserInputError(f"brokers of topology {name}", f"none among {_format_names(services)}", expected, remedy)
    members = (*brokers, *balancers)
    reject_swarm_features(name, config, services, members)
    network = _read_network(name, services, members)
    _reject_unlabelled_members(name, services, roles, network)
    subnet, gateway = _read_subnet(name, network, config)
    addresses = {s: _read_address(name, s, services[s], network, subnet) for s in members}
    vip = _read_vip(name, {s: labels[s] for s in balancers}, subnet)
    others = _list_other_addresses(services, roles, network)
    _require_unique(name, [("the gateway", gateway), *addresses.items(), *others, *([("the VIP", vip)] if vip else [])])
    reject_unsafe_mounts(name, config, members)
    reject_config_overrides(name, services, members)
    names = {s: _read_hostname(name, s, services[s]) for s in members}
    _require_unique(name, list(names.items()), "host name")
    dns = list_dns_names(config, network, members)
    extras = {s: read_container_settings(config, s, dns) for s in members}
    hint = "; without the label a broker is a disc node"
    types = {s: _read_choice(name, s, labels[s], "rmqha.node-type", NODE_TYPES, hint) or "disc" for s in brokers}
    limits = {s: read_nofile(services[s]) for s in balancers}
    return Topology(
        name=name,
        brokers=tuple(BrokerSpec(s, names[s], addresses[s], types[s], *extras[s]) for s in brokers),
        balancers=tuple(BalancerSpec(s, names[s], addresses[s], limits[s], *extras[s]) for s in balancers),
        vip=vip,
        subnet=str(subnet),
        gateway=gateway,
        network=network,
        images=_read_images(name, services, (("broker", brokers), ("balancer", balancers))),
        declared_hosts=tuple(_read_host(names[s], addresses[s], services[s]) for s in members),
    )


def _read_host(name: str, address: str, service: Mapping[str, Any]) -> HostSpec:
    """Return a member's host, which takes over the settings of the member's network namespace."""
    dns = service.get("dns") or ()
    sysctls = tuple((key, value) for key, value in read_pairs(service, "sysctls") if key.startswith("net."))
    return HostSpec(name, address, sysctls=sysctls, nameservers=(dns,) if isinstance(dns, str) else tuple(dns))


def _read_images(
    name: str, services: Mapping[str, Any], roles: Iterable[tuple[str, Sequence[str]]]
) -> tuple[tuple[str, str], ...]:
    """Return (role, image) for user-supplied images. All members of a role must use the same image."""
    found = []
    for role, members in roles:
        declared = {str(services[s]["image"]): s for s in members if services[s].get("image")}
        if len({SHIPPED_IMAGE_PREFIX if image.startswith(SHIPPED_IMAGE_PREFIX) else image for image in declared}) > 1:
            got = _format_names(f"{image} ({service})" for image, service in declared.items())
            remedy = "use the same image in each service; mixed versions are not supported"
            raise UserInputError(f"images of the {role}s of topology {name}", got, f"one image for all {role}s", remedy)
        found += [(role, image) for image in declared if not image.startswith(SHIPPED_IMAGE_PREFIX)]
    return tuple(found)


def read_nofile(service: Mapping[str, Any]) -> tuple[int, int] | None:
    """Return the soft and hard limit of open files. Compose has already validated the value."""
    declared = (service.get("ulimits") or {}).get("nofile")
    if isinstance(declared, Mapping):
        return int(declared["soft"]), int(declared["hard"])
    return None if declared is None else (int(declared), int(declared))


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
    by_image = {services[s].get("image"): s for s, role in roles.items() if role in ("broker", "balancer")}
    for service, body in services.items():
        similar = by_image.get(body.get("image")) if body.get("image") else None
        if roles[service] is None and similar is not None and network in (body.get("networks") or {}):
            expected = f"{roles[similar]}, as on {similar}, which uses the same image"
            remedy = f"add the label, or remove the service from network {network} if it is not part of the stack"
            raise UserInputError(f"label rmqha.role of service {service} in topology {name}", "none", expected, remedy)


def _read_choice(
    name: str, service: str, labels: Mapping[str, str], key: str, choices: Sequence[str], hint: str
) -> str | None:
    """Return a label that must be one of ``choices``, if it is set. ``hint`` ends the remedy."""
    value = labels.get(key)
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


def _read_network(name: str, services: Mapping[str, Any], members: Sequence[str]) -> str:
    first = next(iter(services[members[0]].get("networks") or {}), "")
    for service in members:
        networks = list(services[service].get("networks") or {})
        if len(networks) != 1:
            what = f"networks of service {service} in topology {name}"
            remedy = "keep one network, with an ipv4_address; a second one would bypass network faults"
            raise UserInputError(what, _format_names(networks) if networks else "none", "exactly one", remedy)
        if networks[0] != first:
            what = f"network of service {service} in topology {name}"
            expected = f"{first}, the network of service {members[0]}"
            raise UserInputError(what, networks[0], expected, "put all brokers and balancers on one network")
    return first


def _read_subnet(name: str, network: str, config: Mapping[str, Any]) -> tuple[ipaddress.IPv4Network, str]:
    pools = (((config.get("networks") or {}).get(network) or {}).get("ipam") or {}).get("config") or []
    what = f"subnet of network {network} in topology {name}"
    remedy = "give the network one ipam subnet, e.g. 198.18.40.0/24"
    if len(pools) != 1 or not pools[0].get("subnet"):
        got = _format_names(str(pool.get("subnet")) for pool in pools) if pools else "none"
        raise UserInputError(what, got, "exactly one IPv4 subnet", remedy)
    try:
        subnet = ipaddress.IPv4Network(pools[0]["subnet"])
    except ValueError as error:
        raise UserInputError(what, str(pools[0]["subnet"]), "an IPv4 subnet", f"{remedy} ({error})") from None
    gateway = str(pools[0].get("gateway") or subnet[min(1, subnet.num_addresses - 1)])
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
    networks = body["networks"]
    attachment = networks.get(network) if isinstance(networks, Mapping) else None
    what = f"address of service {service} in topology {name}"
    address = (attachment or {}).get("ipv4_address")
    if not address:
        raise UserInputError(
            what,
            "none",
            f"an address in {subnet}",
            f"add 'networks: {{{network}: {{ipv4_address: ...}}}}', because configuration files refer to fixed addresses",
        )
    return _require_in_subnet(what, str(address), subnet)


def _read_vip(name: str, labels: Mapping[str, Mapping[str, str]], subnet: ipaddress.IPv4Network) -> str | None:
    """Return the VIP that all balancers name, or None if there are no balancers."""
    if not labels:
        return None
    vips = {service: found.get("rmqha.vip", "").replace(" ", "") for service, found in labels.items()}
    first, vip = next(iter(vips.items()))
    for service, label in vips.items():
        what = f"label rmqha.vip of balancer {service} in topology {name}"
        if not label:
            remedy = "set the label to the VIP that keepalived manages, the same on each balancer"
            raise UserInputError(what, "none", f"an address in {subnet}", remedy)
        if label != vip:
            raise UserInputError(what, label, f"{vip}, as on balancer {first}", "name the same VIP on each balancer")
    what = f"label rmqha.vip of topology {name}"
    if "," in vip:
        remedy = "name the address that clients use to reach the brokers"
        raise UserInputError(what, vip, "one address, because only one VIP can be tested", remedy)
    return _require_in_subnet(what, vip, subnet)


def _list_other_addresses(
    services: Mapping[str, Any], roles: Mapping[str, str | None], network: str
) -> Iterable[tuple[str, str]]:
    for service, body in services.items():
        networks = body.get("networks")
        attachment = networks.get(network) if isinstance(networks, Mapping) else None
        if roles[service] not in ("broker", "balancer") and attachment and attachment.get("ipv4_address"):
            yield service, str(attachment["ipv4_address"])


def _require_unique(name: str, owners: Iterable[tuple[str, str]], what: str = "address") -> None:
    seen: dict[str, str] = {}
    for owner, value in owners:
        if value in seen:
            expected = f"a unique {what}, but {seen[value]} already uses this one"
            remedy = f"give each service its own {what}"
            raise UserInputError(f"{what} of {owner} in topology {name}", value, expected, remedy)
        seen[value] = owner
