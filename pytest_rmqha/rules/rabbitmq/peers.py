"""Diagnosis rules for peer discovery, by which new brokers form a cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    BASE_STACK,
    Example,
    changed_setting,
    rabbitmq_conf,
)
from pytest_rmqha.rules.engine.rule import (
    WHOLE_FILE,
    Certainty,
    Place,
    Prediction,
    always,
    finder_rule,
    rule,
)
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.preflight.peers import (
    BACKEND,
    CLASSIC,
    FORMATION_MANUAL,
    NODES,
    find_node_name,
    get_backend_name,
)
from pytest_rmqha.rules.rabbitmq import edits

_PEER = r"\s*cluster_formation\.classic_config\.nodes\."  # cluster_formation.classic_config.nodes.1 = rabbit@mq1
_MAY_NOT_JOIN = "a new broker may not find or join its peers with this setting"


@rule(
    id="rabbitmq.peer-discovery",
    title="Peer discovery may not form the cluster",
    pattern=r"\s*cluster_formation\.",
    rank=1,
    symptoms=[Symptom.CLUSTER_FORMATION],
    harm=Severity.NO_START,
    message=_MAY_NOT_JOIN,
    fix=(
        "Use classic_config discovery with disc nodes, and list the brokers' exact node names. "
        f"{remedies.JOINING_ERASES}"
    ),
    fix_variants={
        remedies.ERLANG_TERMS: (
            f"{remedies.LIST_NODES_IN_TERMS} Remove any peer_discovery_backend. {remedies.JOINING_ERASES}"
        ),
    },
    example=changed_setting(BACKEND, before="dns", after="classic_config"),
)
def may_prevent_joining(line: str, _: Context) -> bool:
    key, _separator, value = line.partition(" = ")
    if key == BACKEND:
        return value not in (*CLASSIC, "rabbit_peer_discovery_classic_config")
    if key == "cluster_formation.node_type":
        return value not in ("disc", "disk")
    return False


@finder_rule(
    id="rabbitmq.unknown-peer",
    title="Peer discovery lists an unknown broker",
    pattern=_PEER,
    rank=1,
    symptoms=[Symptom.CLUSTER_FORMATION],
    claims={Certainty.WARNING: always},
    source=FORMATION_MANUAL,
    predicts=Prediction(START, confirmed_on=("3.10",)),
    harm=Severity.NO_START,
    message=_MAY_NOT_JOIN,
    fix="List the brokers' exact node names.",
    edit=edits.correct_peer_name,
    example=changed_setting(f"{NODES}1", before="rabbit@rqm1", after="rabbit@rmq1"),
)
def find_unknown_peers(context: Context) -> Iterator[Place]:
    """Yield the listed peers that are no brokers. They do no harm if the rest of the list leads to the cluster."""
    stack = context.stack
    if stack.facts and stack.facts.is_joined_by_hand:
        return
    for index, peer in enumerate(_list_unknown_peers(context)):
        boots_alone = _boots_alone(context)
        if not boots_alone and not _lists_no_other_broker(context):
            yield Place.at_setting(peer, at_most=Certainty.SUSPECT)
            continue
        detail = (
            f"{peer.value} is not a broker of this stack, so a node with this list finds no peer and boots alone; "
            f"the brokers are {', '.join(stack.node_names)}"
        )
        place = Place.at_setting(peer, detail, is_duplicate=index > 0)
        yield place if boots_alone else replace(place, depends_on="whether it boots first, so that the others join it")


@finder_rule(
    id="rabbitmq.no-peers",
    title="Peer discovery lists no broker",
    pattern=_PEER,
    rank=1,
    symptoms=[Symptom.CLUSTER_FORMATION],
    source=FORMATION_MANUAL,
    harm=Severity.NO_START,
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    message="a new broker boots alone unless it lists a member of the cluster",
    fix=f"{remedies.LIST_NODES} {remedies.JOINING_ERASES}",
    fix_variants={
        remedies.ERLANG_TERMS: f"{remedies.LIST_NODES_IN_TERMS} {remedies.JOINING_ERASES}",
    },
    edit=edits.list_peers,
    example=Example(before=BASE_STACK, after=rabbitmq_conf(f"{NODES}1 = rabbit@rmq1")),
)
def find_missing_peer_list(context: Context) -> Iterator[Place]:
    facts = context.stack.facts
    if facts is None or facts.is_joined_by_hand:  # the files do not show whether something else joins the brokers
        return
    if not context.settings.files or _list_unknown_peers(context) or not _boots_alone(context):
        return
    problem = "no peers are configured, so a broker boots alone unless its image joins it to the cluster"
    yield Place(
        file=context.settings.files[0],
        number=WHOLE_FILE,
        text="cluster_formation.classic_config.nodes is not set",
        detail=f"{problem}; list them as {NODES}1 and so on",
    )


def _list_unknown_peers(context: Context) -> list[BrokerSetting]:
    return [peer for peer in context.settings.with_prefix(NODES) if peer.value not in context.stack.node_names]


def _boots_alone(context: Context) -> bool:
    """Return whether the lists of peers certainly leave this broker outside the largest cluster."""
    stack = context.stack
    if not _can_judge_lists(stack):
        return False

    peers_by_node = {}
    for node, broker in zip(stack.node_names, stack.brokers, strict=True):
        listed = {peer.value for peer in broker.with_prefix(NODES)}
        peers_by_node[node] = listed.intersection(stack.node_names)
    largest_cluster = max(_group_nodes(peers_by_node), key=len)
    return len(largest_cluster) == 1 or find_node_name(context.files) not in largest_cluster


def _lists_no_other_broker(context: Context) -> bool:
    """Return whether this broker certainly cannot join a cluster that the others have formed."""
    if not _can_judge_lists(context.stack):
        return False
    others = set(context.stack.node_names) - {find_node_name(context.files)}
    return others.isdisjoint(peer.value for peer in context.settings.with_prefix(NODES))


def _can_judge_lists(stack: StackContext) -> bool:
    return len(stack.brokers) > 1 and stack.knows_all_node_names and _uses_static_lists(stack)


def _uses_static_lists(stack: StackContext) -> bool:
    backends = [broker.values[BACKEND] for broker in stack.brokers if BACKEND in broker.values]
    return all(get_backend_name(backend) in CLASSIC for backend in backends)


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
