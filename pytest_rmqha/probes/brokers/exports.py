"""Declares one resource of each kind, and finds out which nodes have them in their definitions export."""

from __future__ import annotations

import secrets
from collections.abc import Mapping

from pytest_rmqha.stack.cluster import Cluster, Node

NamesByKind = dict[str, frozenset[str]]
"""The names in each section of the definitions, such as ``queues``. A binding is written ``exchange→queue``."""


def declare_everything(cluster: Cluster, via: Node, user: str) -> NamesByKind:
    """Declare one resource of each kind. ``user`` must be unique, because users outlive the scenario's vhost."""
    api = via.api
    vhost = cluster.vhost
    api.put_queue(vhost, "during.queue", {})
    api.put_exchange(vhost, "during.exchange")
    api.put_binding(vhost, "during.exchange", "during.queue", "during.key")
    api.put_policy(vhost, "during.policy", "^nothing-is-called-this$", {"max-length": 10})
    api.put_user(user, secrets.token_urlsafe())
    return {
        "queues": frozenset({"during.queue"}),
        "exchanges": frozenset({"during.exchange"}),
        "bindings": frozenset({"during.exchange→during.queue"}),
        "policies": frozenset({"during.policy"}),
        "users": frozenset({user}),
    }


def read_exports(cluster: Cluster) -> dict[str, NamesByKind]:
    """Return the names that each node exports."""
    return {str(node): _read_export(node, cluster.vhost) for node in cluster.nodes}


def _read_export(node: Node, vhost: str) -> NamesByKind:
    """Return the names in the node's definitions export, by kind: all users, and the resources of ``vhost``."""
    export = node.api.definitions()
    names = {}
    for kind in ("queues", "exchanges", "policies", "users"):
        names[kind] = frozenset(entry["name"] for entry in export[kind] if entry.get("vhost", vhost) == vhost)
    bindings = [binding for binding in export["bindings"] if binding["vhost"] == vhost]
    names["bindings"] = frozenset(f"{binding['source']}→{binding['destination']}" for binding in bindings)
    return names


def find_missing_names(declared: NamesByKind, exports: Mapping[str, NamesByKind]) -> dict[str, list[str]]:
    """Return for each node the declared names that its export lacks."""
    missing: dict[str, list[str]] = {node: [] for node in exports}
    for node, exported in exports.items():
        for kind, names in declared.items():
            missing[node].extend(names - exported[kind])
    return missing
