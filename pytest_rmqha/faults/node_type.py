"""The fault that changes a broker between disc and RAM node."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import grow_replicas
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.waiting import seconds


def type_changed(cluster: Cluster, node: Node, to: str, *, through: Node) -> Fault:
    """Run ``stop_app``, ``change_cluster_node_type`` and ``start_app``. The heal changes the type back.

    The broker's quorum replicas are removed before and added again afterwards, because the change resets the node
    (``change_cluster_node_type/1`` in rabbit_mnesia.erl, v3.8.9 to v3.13.7).
    """
    original: list[str] = []

    def reported_types() -> set[str]:
        return {str(one.view()[node.name].get("type")) for one in cluster.nodes}

    def change(kind: str) -> None:
        through.containers.must(through.service, "rabbitmq-queues", "shrink", node.name)
        node.stop_app()
        try:
            node.containers.must(node.service, "rabbitmqctl", "change_cluster_node_type", kind)
        finally:
            node.start_app()
        grow_replicas(node, through)

    def inject() -> None:
        original.append(str(through.view()[node.name]["type"]))
        change(to)

    def heal() -> None:
        if original and str(through.view()[node.name].get("type")) != original[0]:
            change(original[0])

    def is_healthy_as(kind: str) -> bool:
        try:
            return reported_types() == {kind} and all_nodes_joined(cluster)
        except (HarnessError, KeyError):
            return False

    return Fault(
        title=f"{node} turned into a {to} node",
        inject=inject,
        heal=heal,
        in_effect=lambda: is_healthy_as(to),
        is_gone=lambda: not original or is_healthy_as(original[0]),
        within=seconds(30),
        targets=(node.service,),
        undone=lambda: not original or reported_types() == {original[0]},
    )
