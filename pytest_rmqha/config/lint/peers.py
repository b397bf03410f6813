"""Whether blank brokers find one another by what their files say of their peers. Pure.

What one of two brokers does without the other: half a cluster is no majority. Pure.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import node_name
from pytest_rmqha.config.rabbitmq.broker_settings import Setting, settings_of
from pytest_rmqha.config.source.config_file import member_of
from pytest_rmqha.config.source.findings import Finding, about
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import MNESIA, Line, numbered
from pytest_rmqha.expectations.partitions import STRATEGIES, PartitionOutcome, expect_partition

BACKEND, NODES = "cluster_formation.peer_discovery_backend", "cluster_formation.classic_config.nodes."
CLASSIC = ("classic_config", "classic", "config")
"""Names of the backend that reads a list (rabbit.schema)."""
ELSEWHERE: Mapping[str, str] = {"k8s": "Kubernetes", "kubernetes": "Kubernetes", "aws": "AWS"}
ASKS_KUBERNETES = (4, 1)
"""Until then; later ones take the peer whose name ends with ``-0`` (rabbit_peer_discovery_k8s.erl)."""
FORMATION = "rabbitmq.com/docs/cluster-formation"
PREFERRED = "cluster_partition_handling.pause_if_all_down.nodes."


def peers_said(brokers: Mapping[str, Files], line: str) -> Iterator[Finding]:
    """Brokers that would boot as clusters of their own. Nothing where only a discovery service could tell."""
    try:
        nodes = {service: _node(files) for service, files in brokers.items()}
    except UserInputError:
        return
    backends = {service: _backend(files) for service, files in brokers.items()}
    for backend in filter(None, backends.values()):
        name = backend.value.removeprefix("rabbit_peer_discovery_")
        asked = ELSEWHERE.get(name, "")
        if asked and (asked != "Kubernetes" or () < numbered(line) < ASKS_KUBERNETES):
            text = f"peer discovery by {name} asks {asked}, which is not here: each broker boots alone; for this run list the brokers"
            yield about(backend.file, backend.line, f"{text} ({NODES}1 = {next(iter(nodes.values()))}, …)", FORMATION)
    if len(nodes) < 2 or "" in nodes.values() or any(one and _is_a_service(one.value) for one in backends.values()):
        return
    listed = {service: _listed(files) for service, files in brokers.items()}
    groups = _groups({nodes[s]: {one.value for one in its} & {*nodes.values()} for s, its in listed.items()})
    first = max(groups, key=len)
    for service, files in brokers.items():
        settings = settings_of(files).files
        if (nodes[service] in first and len(first) > 1) or not settings:
            continue
        strangers = [one for one in listed[service] if one.value not in nodes.values()]
        if strangers:
            text = f"{strangers[0].value} is no broker, and who has this list finds no other one: it boots alone"
            yield about(
                strangers[0].file, strangers[0].line, f"{text}; they are {', '.join(nodes.values())}", FORMATION
            )
        else:
            text = "nothing here names a peer: unless its image joins it, a broker boots alone"
            yield about(settings[0], 0, f"{text}; list them as {NODES}1, …", FORMATION)


def preferred_said(brokers: Mapping[str, Files], line: str) -> Iterator[Finding]:
    """Names in the list of ``pause_if_all_down`` that no broker has. RabbitMQ leaves them out, and nobody pauses for an empty list
    (``in_preferred_partition`` in rabbit_node_monitor.erl).
    """
    try:
        nodes = [_node(files) for files in brokers.values()]
    except UserInputError:
        return
    if "" in nodes or MNESIA not in Line(line).stores:
        return
    for files in brokers.values():
        listed = [one for key, one in settings_of(files).values.items() if key.startswith(PREFERRED)]
        strangers = [one for one in listed if one.value not in nodes]
        for one in strangers:
            cost = ", so nobody ever pauses" if len(strangers) == len(listed) else ""
            text = f"{one.value} is no broker: pause_if_all_down leaves it out{cost}; they are {', '.join(nodes)}"
            yield about(one.file, one.line, text, "rabbitmq.com/docs/partitions")


def _node(files: Files) -> str:
    """Its name; empty where nothing is known of its host."""
    its = member_of(files)
    host = its.environment.get("HOSTNAME", its.host or "")
    return node_name(files, host, its.environment) if host else ""


def _backend(files: Files) -> Setting | None:
    return settings_of(files).values.get(BACKEND)


def _is_a_service(backend: str) -> bool:
    return backend.removeprefix("rabbit_peer_discovery_") not in CLASSIC


def _listed(files: Files) -> list[Setting]:
    return [one for key, one in settings_of(files).values.items() if key.startswith(NODES)]


def _groups(known: Mapping[str, set[str]]) -> list[set[str]]:
    """Nodes that come together, for one that lists another joins it. ``known``: node -> whom it lists."""
    groups: list[set[str]] = []
    for node, others in known.items():
        its = {node, *others}
        apart = [group for group in groups if group.isdisjoint(its)]
        groups = [*apart, its.union(*(group for group in groups if group not in apart))]
    return groups


KEY, USUAL = "cluster_partition_handling", "ignore"
MEANS: Mapping[PartitionOutcome, str] = {
    PartitionOutcome.PAUSES: "the other stops serving, too, until it is back",
    PartitionOutcome.SPLITS: "the other serves on without quorum queues. After a cut both do, and stay two clusters until one restarts",
    PartitionOutcome.SERVES_UNTIL_HEALED: "the other serves on without quorum queues. After a cut both do, and one of them drops "
    "what it has confirmed since",
    PartitionOutcome.SERVES: "the other serves on, without quorum queues, only if it sees a broker that is listed",
    PartitionOutcome.WITHOUT_MAJORITY: "quorum queues and declarations stand still on the other",
}


def of_two_said(brokers: Mapping[str, Files], line: Line) -> list[str]:
    """One line for the header, or none where there are more or fewer than two."""
    if len(brokers) != 2:
        return []
    stated = next((one for files in brokers.values() if (one := settings_of(files).values.get(KEY))), None)
    handling = stated.value if stated else USUAL
    if handling not in STRATEGIES:
        return []  # the broker's own check names the line
    if not line.has_partition_strategies:
        by = f"on {line}"
    elif stated:
        by = f"by {KEY} = {handling} ({stated.file.where(stated.line)})"
    else:
        by = f"by {KEY} = {handling}, the default"
    outcome = PartitionOutcome(expect_partition(line, handling, "half").outcome)
    return [f"two brokers, and one alone is no majority. When one is away, {by}, {MEANS[outcome]}"]
