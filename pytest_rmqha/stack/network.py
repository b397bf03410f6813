"""Isolates the run's network without ``internal: true``, whose firewall rules also drop multicast VRRP.

Containers get a default gateway that forwards nothing, from their first instruction and again after each restart. The machine's
own address on the bridge, through which pytest reaches them, is a spare one that no route points to. Nothing is masqueraded,
no port is published, and Docker's DNS server has no upstream.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Collection, Mapping
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Topology

DEFAULT_GATEWAY = "DefaultGatewayIPv4"
"""The auxiliary address that the bridge driver gives containers as their gateway, instead of the bridge's own."""
MASQUERADE = "com.docker.network.bridge.enable_ip_masquerade"
NO_DNS = "127.0.0.1"
"""Docker dials a stated DNS server from inside the container, where this one refuses at once."""
LAST_SPARE_HOST = 197


def network_settings(topology: Topology, compose: Mapping[str, Any], other_vips: Collection[str]) -> dict[str, Any]:
    """Return the Compose settings that isolate the members' network."""
    subnet = ipaddress.ip_network(topology.subnet)
    taken = {topology.gateway, topology.vip, *other_vips, *(member.address for member in topology.members)}
    taken |= {
        (body["networks"][topology.network] or {}).get("ipv4_address")
        for body in list_attached_services(topology, compose).values()
    }
    bridge = next(address for host in range(LAST_SPARE_HOST, 0, -1) if (address := str(subnet[host])) not in taken)
    pool = {"subnet": topology.subnet, "gateway": bridge, "aux_addresses": {DEFAULT_GATEWAY: topology.gateway}}
    return {
        "driver": "bridge",
        "internal": False,
        "enable_ipv6": False,
        "driver_opts": {MASQUERADE: "false"},
        "ipam": {"config": [pool]},
    }


def list_attached_services(topology: Topology, compose: Mapping[str, Any]) -> dict[str, Any]:
    """Return the services of the Compose file that are on the members' network and on no other."""
    services = compose.get("services") or {}
    return {
        name: body for name, body in services.items() if [*((body or {}).get("networks") or ())] == [topology.network]
    }


def unpublish_ports(topology: Topology, compose: Mapping[str, Any]) -> str:
    """Return an override that removes published ports, or an empty string. Removing needs a YAML tag, which JSON lacks."""
    names = [name for name, body in list_attached_services(topology, compose).items() if body.get("ports")]
    return "services:\n" + "".join(f"  {json.dumps(name)}:\n    ports: !reset []\n" for name in names) if names else ""


def require_isolation(network: Mapping[str, Any], topology: Topology, *, needs_multicast: bool) -> None:
    """Check the network as the engine created it, before any program starts: Compose versions merge overrides differently."""
    if network.get("Internal"):
        if needs_multicast:
            raise UserInputError(
                f"network {topology.network}",
                "an internal network, which drops multicast VRRP",
                "a Compose version that lets the run override 'internal: true'",
                "update Compose to 2.26 or later, or remove that line; the run isolates the network itself",
            )
        return
    pools = (network.get("IPAM") or {}).get("Config") or []
    gateways = [(pool.get("AuxiliaryAddresses") or {}).get(DEFAULT_GATEWAY) for pool in pools]
    if gateways != [topology.gateway] or (network.get("Options") or {}).get(MASQUERADE) != "false":
        raise UserInputError(
            f"network {topology.network}",
            "a network with a route out of the run",
            "the isolated network that compose.override.json describes",
            "update Compose to 2.26 or later",
        )
