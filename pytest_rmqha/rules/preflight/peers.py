"""Names the settings of peer discovery, and describes how a two-node cluster handles losing a node."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.rabbitmq.broker_environment import resolve_node_name
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.model.releases.partitions import STRATEGIES, PartitionOutcome, expect_partition
from pytest_rmqha.model.releases.series import Series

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


def get_backend_name(backend: BrokerSetting) -> str:
    return backend.value.removeprefix("rabbit_peer_discovery_")


def find_node_name(files: Files) -> str | None:
    """Return the broker's node name, or None if its host is unknown or only a shell could evaluate the name."""
    member = get_member(files)
    host = member.environment.get("HOSTNAME", member.host)
    if not host:
        return None
    try:
        return resolve_node_name(files, host, member.environment)
    except UserInputError:
        return None  # loading the configuration reports it


def _collect_setting(brokers: Mapping[str, Files], key: str) -> list[BrokerSetting]:
    """Return this setting of each broker that has it."""
    all_values = [read_settings(files).values for files in brokers.values()]
    return [values[key] for values in all_values if key in values]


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
