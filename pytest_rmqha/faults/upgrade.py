"""The operations of an upgrade: replacing a broker's version, and enabling feature flags."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.maintenance import drained_and_stopped
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.features import read_enabled

LOG_LINES = 15
MAX_OUTPUT_LENGTH = 300
BROKER_ENDED = "start-broker: the broker ended"
"""The restart loop logs this after each failed boot."""
TOLERATED_FAILURES = 2


def _keeps_failing(node: Node) -> bool:
    """Return whether the restart loop has logged several failed boots. The container keeps running between them."""
    return not node.answers() and node.service_control.logs(node.service).count(BROKER_ENDED) > TOLERATED_FAILURES


def _explain_failed_boot(node: Node) -> InvariantNotUpheld:
    log = node.service_control.logs(node.service, LOG_LINES)
    error = InvariantNotUpheld(f"{node} failed to boot after the upgrade\nIts log ends with:\n{log}")
    error.hosts = (node.service,)
    return error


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
            raise _explain_failed_boot(node)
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


def drained_and_upgraded(cluster: Cluster, node: Node, put_next: Callable[[Node], object]) -> Fault:
    """Drain and stop the broker, and heal by starting the next version in its place."""
    upgrade = upgraded(cluster, node, put_next)

    def has_booted() -> bool:
        # The management API answers before the definitions are imported, which can still fail the boot.
        return upgrade.is_gone() and dialling.probe(node.address, node.services.amqp.port) == dialling.PortState.OPEN

    drain_and_stop = drained_and_stopped(cluster, node).inject
    return replace(upgrade, title=f"{node} drained and upgraded", inject=drain_and_stop, is_gone=has_booted)


def flags_enabled(cluster: Cluster, names: Sequence[str]) -> Fault:
    """Enable feature flags, which cannot be undone.

    The fault is in effect once every broker reports them, or the cluster has refused one. A refusal is the stack's
    failure rather than the harness's, so the heal raises it as InvariantNotUpheld.
    """
    refusals: list[str] = []

    def inject() -> None:
        for name in names:
            result = cluster.nodes[0].try_run("rabbitmqctl", "enable_feature_flag", name)
            if result.code != 0:
                output = " ".join((result.err or result.out).split())
                refusals.append(f"the feature flag {name} cannot be enabled: {output[:MAX_OUTPUT_LENGTH]}")
                return

    def is_answered() -> bool:
        return bool(refusals) or all(read_enabled(node).issuperset(names) for node in cluster.nodes)

    def raise_refusal() -> None:
        if refusals:
            raise InvariantNotUpheld(refusals[0])

    return Fault(
        title=f"{names[0]} enabled" if len(names) == 1 else f"{len(names)} feature flags enabled",
        inject=inject,
        heal=raise_refusal,
        in_effect=is_answered,
        is_gone=lambda: True,
        within=seconds(30),
    )
