"""The fault that changes a broker between disc and RAM node."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import grow_replicas
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.waiting import seconds


def _read_type(node: Node, through: Node) -> str:
    return str(through.view()[node.name].get("type"))


def _change_type(node: Node, node_type: str, through: Node) -> None:
    through.containers.must(through.service, "rabbitmq-queues", "shrink", node.name)
    node.stop_app()
    try:
        node.containers.must(node.service, "rabbitmqctl", "change_cluster_node_type", node_type)
    finally:
        node.start_app()
    grow_replicas(node, through)


def type_changed(cluster: Cluster, node: Node, to: str, *, through: Node) -> Fault:
    """Run ``stop_app``, ``change_cluster_node_type`` and ``start_app``. The heal changes the type back.

    The broker's quorum replicas are removed before and added again afterwards, because the change resets the node
    (``change_cluster_node_type/1`` in rabbit_mnesia.erl, v3.8.9 to v3.13.7).
    """
    original_type: str | None = None  # known from the first injection on

    def reported_types() -> set[str]:
        return {_read_type(node, member) for member in cluster.nodes}

    def inject() -> None:
        nonlocal original_type
        current_type = str(through.view()[node.name]["type"])
        if original_type is None:
            original_type = current_type
        _change_type(node, to, through)

    def heal() -> None:
        if original_type is not None and _read_type(node, through) != original_type:
            _change_type(node, original_type, through)

    def is_healthy_as(node_type: str) -> bool:
        try:
            return reported_types() == {node_type} and all_nodes_joined(cluster)
        except (HarnessError, KeyError):
            return False

    return Fault(
        title=f"{node} turned into a {to} node",
        inject=inject,
        heal=heal,
        in_effect=lambda: is_healthy_as(to),
        is_gone=lambda: original_type is None or is_healthy_as(original_type),
        within=seconds(30),
        targets=(node.service,),
        undone=lambda: original_type is None or reported_types() == {original_type},
    )
