"""Checks that new brokers can discover each other, and describes how a two-node cluster handles losing a node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import resolve_node_name
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.config.source.config_file import get_member
from pytest_rmqha.config.source.findings import Finding, make_finding
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import MNESIA, Line, parse_version
from pytest_rmqha.expectations.partitions import STRATEGIES, PartitionOutcome, expect_partition

BACKEND, NODES = "cluster_formation.peer_discovery_backend", "cluster_formation.classic_config.nodes."
CLASSIC = ("classic_config", "classic", "config")
"""The names of the backend that reads a static list of nodes (rabbit.schema)."""
PLATFORMS: Mapping[str, str] = {"k8s": "Kubernetes", "kubernetes": "Kubernetes", "aws": "AWS"}
KUBERNETES_API_UNTIL = (4, 1)
"""From 4.1 on, the plugin joins the peer ending in ``-0`` without an API call (rabbit_peer_discovery_k8s.erl)."""
FORMATION = "rabbitmq.com/docs/cluster-formation"
PREFERRED = "cluster_partition_handling.pause_if_all_down.nodes."
KEY, DEFAULT_STRATEGY = "cluster_partition_handling", "ignore"
CONSEQUENCES: Mapping[PartitionOutcome, str] = {
    PartitionOutcome.PAUSES: "the other also stops serving until it returns",
    PartitionOutcome.SPLITS: "the other keeps serving, except for quorum queues. In a partition both do, "
    "and they remain separate clusters until one restarts",
    PartitionOutcome.SERVES_UNTIL_HEALED: "the other keeps serving, except for quorum queues. In a partition both do, "
    "and one then discards the messages it confirmed meanwhile",
    PartitionOutcome.SERVES: "the other keeps serving, except for quorum queues, only if it can reach a listed node",
    PartitionOutcome.WITHOUT_MAJORITY: "quorum queues and declarations are unavailable on the other",
}


def check_peers(brokers: Mapping[str, Files], series: str) -> Iterator[Finding]:
    """Report brokers that would boot as separate clusters. Most discovery services cannot be checked."""
    try:
        nodes = {service: _get_node_name(files) for service, files in brokers.items()}
    except UserInputError:
        return
    backends = [one for files in brokers.values() if (one := read_settings(files).values.get(BACKEND))]
    names = [backend.value.removeprefix("rabbit_peer_discovery_") for backend in backends]
    for backend, name in zip(backends, names, strict=True):
        platform = PLATFORMS.get(name, "")
        if platform and (platform != "Kubernetes" or () < parse_version(series) < KUBERNETES_API_UNTIL):
            text = f"peer discovery by {name} needs {platform}, which a run lacks, so each broker boots alone"
            remedy = f"list the brokers for this run, starting with {NODES}1 = {next(iter(nodes.values()))}"
            yield make_finding(backend.file, backend.line, f"{text}; {remedy}", FORMATION)
    if len(nodes) < 2 or "" in nodes.values() or any(name not in CLASSIC for name in names):
        return
    listed = {service: _list_settings(files, NODES) for service, files in brokers.items()}
    groups = _group_nodes({nodes[s]: {one.value for one in peers} & {*nodes.values()} for s, peers in listed.items()})
    first = max(groups, key=len)
    for service, files in brokers.items():
        settings = read_settings(files).files
        if (nodes[service] in first and len(first) > 1) or not settings:
            continue
        unknown = [one for one in listed[service] if one.value not in nodes.values()]
        if unknown:
            text = f"{unknown[0].value} is not a broker of this stack, so a node with this list finds no peer"
            text += f" and boots alone; the brokers are {', '.join(nodes.values())}"
            yield make_finding(unknown[0].file, unknown[0].line, text, FORMATION)
        else:
            text = "no peers are configured, so a broker boots alone unless its image joins it to the cluster"
            yield make_finding(settings[0], 0, f"{text}; list them as {NODES}1 and so on", FORMATION)


def check_preferred_nodes(brokers: Mapping[str, Files], series: str) -> Iterator[Finding]:
    """Report unknown nodes in the ``pause_if_all_down`` list.

    RabbitMQ ignores them, and never pauses if none remain (``in_preferred_partition`` in rabbit_node_monitor.erl).
    """
    try:
        nodes = [_get_node_name(files) for files in brokers.values()]
    except UserInputError:
        return
    if "" in nodes or MNESIA not in Line(series).stores:
        return
    for files in brokers.values():
        listed = _list_settings(files, PREFERRED)
        unknown = [one for one in listed if one.value not in nodes]
        for one in unknown:
            effect = " and no node ever pauses" if len(unknown) == len(listed) else ""
            text = f"{one.value} is not a broker of this stack, so pause_if_all_down ignores it{effect}"
            text += f"; the brokers are {', '.join(nodes)}"
            yield make_finding(one.file, one.line, text, "rabbitmq.com/docs/partitions")


def _get_node_name(files: Files) -> str:
    """Return the broker's node name, or "" if its host is unknown."""
    member = get_member(files)
    host = member.environment.get("HOSTNAME", member.host or "")
    return resolve_node_name(files, host, member.environment) if host else ""


def _list_settings(files: Files, prefix: str) -> list[BrokerSetting]:
    return [one for key, one in read_settings(files).values.items() if key.startswith(prefix)]


def _group_nodes(known: Mapping[str, set[str]]) -> list[set[str]]:
    """Group the nodes into the clusters that they would form, given the peers that each one lists."""
    groups: list[set[str]] = []
    for node, others in known.items():
        cluster = {node, *others}
        apart = [group for group in groups if group.isdisjoint(cluster)]
        groups = [*apart, cluster.union(*(group for group in groups if group not in apart))]
    return groups


def describe_two_node_cluster(brokers: Mapping[str, Files], series: Line) -> list[str]:
    """Return a header line on what happens when one of exactly two brokers is down."""
    if len(brokers) != 2:
        return []
    setting = next((one for files in brokers.values() if (one := read_settings(files).values.get(KEY))), None)
    handling = setting.value if setting else DEFAULT_STRATEGY
    if handling not in STRATEGIES:
        return []  # the broker's own check reports the invalid value
    if not series.has_partition_strategies:
        context = f"on {series}"
    elif setting:
        context = f"with {KEY} = {handling} ({setting.file.where(setting.line)})"
    else:
        context = f"with {KEY} = {handling}, the default"
    outcome = PartitionOutcome(expect_partition(series, handling, "half").outcome)
    return [f"two-node cluster: one broker alone has no majority. If one is down, {context}, {CONSEQUENCES[outcome]}"]
