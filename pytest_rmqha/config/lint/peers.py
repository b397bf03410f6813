"""Checks that new brokers can discover each other, and describes how a two-node cluster handles losing a node."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import resolve_node_name
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.config.source.config_file import get_member
from pytest_rmqha.config.source.findings import Finding, make_finding
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model import releases
from pytest_rmqha.model.expectations.partitions import STRATEGIES, PartitionOutcome, expect_partition
from pytest_rmqha.model.expectations.series import MNESIA, Series

BACKEND = "cluster_formation.peer_discovery_backend"
NODES = "cluster_formation.classic_config.nodes."
CLASSIC = ("classic_config", "classic", "config")
"""The names of the backend that reads a static list of nodes (rabbit.schema)."""
KUBERNETES_BACKENDS = ("k8s", "kubernetes")
FORMATION_MANUAL = "rabbitmq.com/docs/cluster-formation"
PAUSE_NODES_PREFIX = "cluster_partition_handling.pause_if_all_down.nodes."
STRATEGY_KEY = "cluster_partition_handling"
DEFAULT_STRATEGY = "ignore"
TWO_NODE_CONSEQUENCES: Mapping[PartitionOutcome, str] = {
    PartitionOutcome.PAUSES: "the other also stops serving until it returns",
    PartitionOutcome.SPLITS: "the other keeps serving, except for quorum queues. In a partition both do, "
    "and they remain separate clusters until one restarts",
    PartitionOutcome.SERVES_UNTIL_HEALED: "the other keeps serving, except for quorum queues. In a partition both do, "
    "and one then discards the messages it confirmed meanwhile",
    PartitionOutcome.SERVES: "the other keeps serving, except for quorum queues, only if it can reach a listed node",
    PartitionOutcome.WITHOUT_MAJORITY: "quorum queues and declarations are unavailable on the other",
}
"""What happens to a cluster of two brokers if one is down."""
_UNKNOWN_NODE = ""


def check_peers(brokers: Mapping[str, Files], series: str) -> Iterator[Finding]:
    """Report brokers that would boot as separate clusters. Most discovery services cannot be checked."""
    try:
        nodes = {service: _get_node_name(files) for service, files in brokers.items()}
    except UserInputError:
        return  # an invalid node name is reported elsewhere

    backends = _collect_setting(brokers, BACKEND)
    for backend in backends:
        yield from _check_platform(backend, series, example_node=next(iter(nodes.values())))

    uses_static_lists = all(_get_backend_name(backend) in CLASSIC for backend in backends)
    knows_all_nodes = _UNKNOWN_NODE not in nodes.values()
    if uses_static_lists and knows_all_nodes and len(nodes) > 1:
        yield from _check_static_lists(brokers, nodes)


def _get_backend_name(backend: BrokerSetting) -> str:
    return backend.value.removeprefix("rabbit_peer_discovery_")


def _check_platform(backend: BrokerSetting, series: str, example_node: str) -> Iterator[Finding]:
    """Report a discovery backend that needs the API of a cloud platform."""
    name = _get_backend_name(backend)
    if platform := _find_required_platform(name, series):
        text = f"peer discovery by {name} needs {platform}, which a run lacks, so each broker boots alone"
        remedy = f"list the brokers for this run, starting with {NODES}1 = {example_node}"
        yield make_finding(backend.file, backend.line, f"{text}; {remedy}", FORMATION_MANUAL)


def _find_required_platform(backend: str, series: str) -> str | None:
    """Return the platform whose API a discovery backend calls."""
    if backend == "aws":
        return "AWS"
    if backend in KUBERNETES_BACKENDS and releases.KUBERNETES_WITHOUT_API.is_missing_from(series):
        return "Kubernetes"
    return None


def _check_static_lists(brokers: Mapping[str, Files], nodes: Mapping[str, str]) -> Iterator[Finding]:
    """Report the brokers that the lists of peers leave outside the largest cluster. ``nodes`` is keyed by service."""
    peers_by_node = {}
    for service, files in brokers.items():
        listed = {peer.value for peer in read_settings(files).with_prefix(NODES)}
        peers_by_node[nodes[service]] = listed.intersection(nodes.values())
    largest_cluster = max(_group_nodes(peers_by_node), key=len)

    for service, files in brokers.items():
        settings = read_settings(files)
        is_clustered = nodes[service] in largest_cluster and len(largest_cluster) > 1
        if settings.files and not is_clustered:
            yield _report_lone_broker(settings, nodes.values())


def _report_lone_broker(settings: BrokerSettings, nodes: Collection[str]) -> Finding:
    for peer in settings.with_prefix(NODES):
        if peer.value not in nodes:
            text = (
                f"{peer.value} is not a broker of this stack, so a node with this list finds no peer and boots alone; "
                f"the brokers are {', '.join(nodes)}"
            )
            return make_finding(peer.file, peer.line, text, FORMATION_MANUAL)
    text = "no peers are configured, so a broker boots alone unless its image joins it to the cluster"
    return make_finding(settings.files[0], 0, f"{text}; list them as {NODES}1 and so on", FORMATION_MANUAL)


def check_preferred_nodes(brokers: Mapping[str, Files], series: str) -> Iterator[Finding]:
    """Report unknown nodes in the ``pause_if_all_down`` list.

    RabbitMQ ignores them, and never pauses if none remain (``in_preferred_partition`` in rabbit_node_monitor.erl).
    """
    try:
        nodes = [_get_node_name(files) for files in brokers.values()]
    except UserInputError:
        return
    if _UNKNOWN_NODE in nodes or MNESIA not in Series(series).stores:
        return
    for files in brokers.values():
        listed = read_settings(files).with_prefix(PAUSE_NODES_PREFIX)
        unknown = [setting for setting in listed if setting.value not in nodes]
        effect = " and no node ever pauses" if len(unknown) == len(listed) else ""
        for setting in unknown:
            text = (
                f"{setting.value} is not a broker of this stack, so pause_if_all_down ignores it{effect}; "
                f"the brokers are {', '.join(nodes)}"
            )
            yield make_finding(setting.file, setting.line, text, "rabbitmq.com/docs/partitions")


def _get_node_name(files: Files) -> str:
    """Return the broker's node name, or ``_UNKNOWN_NODE`` if its host is unknown."""
    member = get_member(files)
    host = member.environment.get("HOSTNAME", member.host or "")
    return resolve_node_name(files, host, member.environment) if host else _UNKNOWN_NODE


def _collect_setting(brokers: Mapping[str, Files], key: str) -> list[BrokerSetting]:
    """Return this setting of each broker that has it."""
    all_values = [read_settings(files).values for files in brokers.values()]
    return [values[key] for values in all_values if key in values]


def _group_nodes(peers_by_node: Mapping[str, set[str]]) -> list[set[str]]:
    """Group the nodes into the clusters that they would form, given the peers that each one lists."""
    clusters: list[set[str]] = []
    for node, peers in peers_by_node.items():
        merged = {node, *peers}
        separate = []
        for cluster in clusters:
            if cluster.isdisjoint(merged):
                separate.append(cluster)
            else:
                merged |= cluster
        clusters = [*separate, merged]
    return clusters


def describe_two_node_cluster(brokers: Mapping[str, Files], series: Series) -> list[str]:
    """Return a header line on what happens when one of exactly two brokers is down."""
    if len(brokers) != 2:
        return []
    settings = _collect_setting(brokers, STRATEGY_KEY)
    setting = settings[0] if settings else None
    handling = setting.value if setting else DEFAULT_STRATEGY
    if handling not in STRATEGIES:
        return []  # the broker's own check reports the invalid value

    if not series.has_partition_strategies:
        context = f"on {series}"
    elif setting:
        context = f"with {STRATEGY_KEY} = {handling} ({setting.file.where(setting.line)})"
    else:
        context = f"with {STRATEGY_KEY} = {handling}, the default"
    outcome = PartitionOutcome(expect_partition(series, handling, "half").outcome)
    consequence = TWO_NODE_CONSEQUENCES[outcome]
    return [f"two-node cluster: one broker alone has no majority. If one is down, {context}, {consequence}"]
