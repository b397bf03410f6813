"""Rules for ways of forming a cluster that the release series, or a run, does not support."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.model import releases
from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import BROKERS, Example, changed_setting, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.preflight.peers import (
    BACKEND,
    FORMATION_MANUAL,
    KUBERNETES_BACKENDS,
    NODES,
    find_node_name,
    get_backend_name,
)
from pytest_rmqha.rules.rabbitmq.release_series import get_version

NODE_TYPE = "cluster_formation.node_type"
_PEER_LINES = [f"{NODES}{number} = rabbit@{host}" for number, host in enumerate(BROKERS, 1)]


@finder_rule(
    id="rabbitmq.ram-node",
    title="A broker is a RAM node",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source="rabbitmq.com/docs/clustering",
    message="RAM nodes are deprecated, and Khepri does not support them",
    fix=(
        "Make the broker a disc node. If it has already joined as a RAM node, run 'rabbitmqctl "
        "change_cluster_node_type disc' on it, between stop_app and start_app."
    ),
    fix_variants={
        remedies.NO_NODE_TYPES: "Set the node type to disc, which is the only type that this release has.",
    },
    example=replace(changed_setting(NODE_TYPE, before="ram", after="disc"), series="4.2"),
)
def find_ram_nodes(context: Context) -> Iterator[Place]:
    series = context.stack.series
    if not context.member.is_broker or series is None or KHEPRI not in series.stores:
        return
    node_type = context.settings.values.get(NODE_TYPE)
    if node_type and node_type.value == "ram":
        yield Place.at_setting(node_type, "RAM nodes are deprecated, and Khepri does not support them")


@finder_rule(
    id="rabbitmq.platform-discovery",
    title="Peer discovery needs an API that a run lacks",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source=FORMATION_MANUAL,
    message="a run lacks the API of AWS or Kubernetes that this peer discovery calls, so each broker boots alone",
    fix="List the brokers for this run.",
    example=Example(
        before=rabbitmq_conf(f"{BACKEND} = aws"), after=rabbitmq_conf(f"{BACKEND} = classic_config", *_PEER_LINES)
    ),
)
def find_platform_discovery(context: Context) -> Iterator[Place]:
    """Yield a discovery backend that cannot work in a run. Most discovery services cannot be checked."""
    facts = context.stack.facts
    if not context.member.is_broker or facts is None or facts.is_joined_by_hand:
        return
    backend = context.settings.values.get(BACKEND)
    if backend is None:
        return
    name = get_backend_name(backend)
    if platform := _find_required_platform(name, get_version(context)):
        first_broker = next(files for files in context.stack.members if get_member(files).is_broker)
        first_node = find_node_name(first_broker) or "rabbit@HOST"
        problem = f"peer discovery by {name} needs {platform}, which a run lacks, so each broker boots alone"
        remedy = f"list the brokers for this run, starting with {NODES}1 = {first_node}"
        yield Place.at_setting(backend, f"{problem}; {remedy}")


def _find_required_platform(backend: str, series: str) -> str | None:
    """Return the platform whose API a discovery backend calls."""
    if backend == "aws":
        return "AWS"
    if backend in KUBERNETES_BACKENDS and releases.KUBERNETES_WITHOUT_API.is_missing_from(series):
        return "Kubernetes"
    return None
