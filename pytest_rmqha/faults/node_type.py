"""The fault that changes a broker between disc and RAM node."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import grow_replicas
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.stack.cluster import Cluster, Node


def type_changed(cluster: Cluster, node: Node, to: str, *, through: Node) -> Fault:
    """Run ``stop_app``, ``change_cluster_node_type`` and ``start_app``. The heal changes the type back.

    The broker's quorum replicas are removed before and added again afterwards, because the change resets the node
    (``change_cluster_node_type/1`` in rabbit_mnesia.erl, v3.8.9 to v3.13.7).
    """
    setting = _NodeTypeSetting(cluster, node, through)
    return Fault(
        title=f"{node} turned into a {to} node",
        inject=lambda: setting.change(to),
        heal=setting.restore,
        in_effect=lambda: setting.is_healthy_as(to),
        is_gone=setting.has_recovered,
        within=seconds(30),
        targets=(node.service,),
        undone=setting.is_restored,
    )


@dataclass
class _NodeTypeSetting:
    """The type of ``node``, "disc" or "ram". It can be changed and restored with the help of a running ``peer``."""

    cluster: Cluster
    node: Node
    peer: Node
    original: str | None = None
    """The type before the first change."""

    def change(self, node_type: str) -> None:
        current = str(self.peer.view()[self.node.name]["type"])
        if self.original is None:
            self.original = current
        self._apply(node_type)

    def restore(self) -> None:
        if self.original is not None and self._read_from(self.peer) != self.original:
            self._apply(self.original)

    def is_restored(self) -> bool:
        return self.original is None or self._read_from_all() == {self.original}

    def has_recovered(self) -> bool:
        return self.original is None or self.is_healthy_as(self.original)

    def is_healthy_as(self, node_type: str) -> bool:
        try:
            return self._read_from_all() == {node_type} and all_nodes_joined(self.cluster)
        except (HarnessError, KeyError):
            return False

    def _read_from(self, observer: Node) -> str:
        return str(observer.view()[self.node.name].get("type"))

    def _read_from_all(self) -> set[str]:
        return {self._read_from(observer) for observer in self.cluster.nodes}

    def _apply(self, node_type: str) -> None:
        node = self.node
        self.peer.run("rabbitmq-queues", "shrink", node.name)
        node.stop_app()
        try:
            node.run("rabbitmqctl", "change_cluster_node_type", node_type)
        finally:
            node.start_app()
        grow_replicas(node, self.peer)
