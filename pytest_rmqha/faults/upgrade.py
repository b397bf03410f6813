"""A broker that is upgraded: out of service for as long as that takes, and another version afterwards."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.waiting import seconds

LAST_WORDS = 15
"""Lines of its log."""


def _keeps_failing(node: Node) -> bool:
    """Whether the restart loop has reported several failed boots. The container keeps running between them."""
    return not node.answers() and node.containers.logs(node.service).count("start-broker: the broker ended") > 2


def upgraded(cluster: Cluster, node: Node, put_next: Callable[[Node], object]) -> Fault:
    """SIGTERM, as the service manager stops it; healed by a start of the next version in its place.

    Gone when every node sees every node running, and the broker's own API tells another version than before. ``put_next`` puts that
    version onto the stopped broker's host, beside its data, and starts nothing. A broker that was never stopped keeps its version.
    InvariantNotUpheld where the next version does not come up: its files and its data are the stack's.
    """
    before = node.version
    out = stopped(cluster, node)
    is_next: list[Node] = []

    def heal() -> None:
        if node.state() == "running":
            return
        if not is_next:
            put_next(node)
            is_next.append(node)
        out.heal()

    def is_gone() -> bool:
        if is_next and (node.state() == "exited" or _keeps_failing(node)):
            words = node.containers.logs(node.service, LAST_WORDS)
            raise InvariantNotUpheld(f"{node} ends while it starts as the next version; its last words:\n{words}")
        if not out.is_gone():
            return False
        try:
            return not is_next or node.version != before
        except KeyError as error:  # the management plugin is not whole yet
            raise ToolFailed(f"{node} does not tell its version yet") from error

    return replace(
        out,
        title=f"{node} stopped and upgraded",
        heal=heal,
        is_gone=is_gone,
        gone_within=seconds(180),
        undone=lambda: bool(is_next),
    )
