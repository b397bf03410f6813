"""The operations of an upgrade: replacing a broker's version, and enabling feature flags."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.cluster import Cluster, Node

LOG_LINES = 15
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


def upgraded_and_booted(cluster: Cluster, node: Node, put_next: Callable[[Node], object]) -> Fault:
    """Upgrade the broker like ``upgraded``, but wait for the end of its boot."""
    upgrade = upgraded(cluster, node, put_next)

    def has_booted() -> bool:
        # The management API answers before the definitions are imported, which can still fail the boot.
        return upgrade.is_gone() and dialling.probe(node.address, node.services.amqp.port) == dialling.PortState.OPEN

    return replace(upgrade, is_gone=has_booted)


def changed_for_good(title: str, change: Callable[[], object], is_changed: Callable[[], bool]) -> Fault:
    """Make a change that cannot be undone, such as enabling a feature flag.

    If ``change`` raises InvariantNotUpheld, the stack has failed rather than the injection, so the heal raises that.
    """
    refusals: list[InvariantNotUpheld] = []

    def inject() -> None:
        try:
            change()
        except InvariantNotUpheld as error:
            refusals.append(error)

    def raise_refusal() -> None:
        if refusals:
            raise refusals[0]

    return Fault(
        title=title,
        inject=inject,
        heal=raise_refusal,
        in_effect=lambda: bool(refusals) or is_changed(),
        is_gone=lambda: True,
        within=seconds(30),
    )
