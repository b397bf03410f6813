"""The fault that takes a broker out of service and upgrades it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import seconds

LOG_LINES = 15
BROKER_ENDED = "start-broker: the broker ended"
"""The restart loop logs this after each failed boot."""
TOLERATED_FAILURES = 2


def _keeps_failing(node: Node) -> bool:
    """Return whether the restart loop has logged several failed boots. The container keeps running between them."""
    return not node.answers() and node.containers.logs(node.service).count(BROKER_ENDED) > TOLERATED_FAILURES


def upgraded(cluster: Cluster, node: Node, put_next: Callable[[Node], object]) -> Fault:
    """Stop the broker with SIGTERM, and heal by starting the next version in its place.

    ``put_next`` installs that version on the stopped broker's host without starting it. The fault is gone when the node
    has rejoined and reports a different version. A broker that was never stopped keeps its version. Raise
    InvariantNotUpheld if the next version cannot boot with the stack's files and data.
    """
    old_version = node.version
    stop = stopped(cluster, node)
    is_installed = False

    def heal() -> None:
        nonlocal is_installed
        if node.state() == ServiceState.RUNNING:
            return
        if not is_installed:
            put_next(node)
            is_installed = True
        stop.heal()

    def is_gone() -> bool:
        if is_installed and (node.state() == ServiceState.STOPPED or _keeps_failing(node)):
            log = node.containers.logs(node.service, LOG_LINES)
            raise InvariantNotUpheld(f"{node} failed to boot after the upgrade; its log ends with:\n{log}")
        if not stop.is_gone():
            return False
        try:
            return not is_installed or node.version != old_version
        except KeyError as error:  # the management plugin has not finished starting
            raise ToolFailed(f"{node} does not report its version yet") from error

    return replace(
        stop,
        title=f"{node} stopped and upgraded",
        heal=heal,
        is_gone=is_gone,
        gone_within=seconds(180),
        undone=lambda: is_installed,
    )
