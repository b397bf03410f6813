"""A release of a deployment, and what must stay the same for a running stack to change to another."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.deployment.configuration import Configuration


@dataclass(frozen=True)
class Release:
    """A configuration, and the images that were built from it, by service."""

    configuration: Configuration
    built_images: Mapping[str, str]


def list_obstacles(old: Configuration, new: Configuration) -> list[str]:
    """Return the differences that cannot be rolled out, because the run's hosts and clients depend on them."""
    # The topology's name does not matter, and its images are reported separately below.
    comparable_topology = replace(new.topology, name=old.topology.name, images=old.topology.images)
    if old.topology != comparable_topology:
        return ["the members, their addresses or the entry point"]

    before = _collect_fixed_properties(old, new.members)
    after = _collect_fixed_properties(new, new.members)
    return [name for name in before if before[name] != after[name]]


def _collect_fixed_properties(configuration: Configuration, members: Iterable[str]) -> dict[str, object]:
    """Return what a rollout cannot change, by its description."""
    properties: dict[str, object] = {
        "the hosts' names, interfaces or kernel settings": configuration.topology.hosts,
        "the images": configuration.topology.images,
        "the node names": configuration.node_names,
        "the distribution ports": configuration.distribution_ports,
        "the port that clients connect to": configuration.services.front,
        "the management API's endpoint": configuration.services.management,
    }
    for member in members:
        service = configuration.deployment.services[member]
        properties[f"the volumes of {member}"] = (service.volumes, service.hidden)
    return properties
