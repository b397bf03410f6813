"""Predicts a second cluster after a broker has lost its disk. The gate then tests it, or else states a condition."""

from __future__ import annotations

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.model.objectives import USUAL_BROKERS
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.rabbitmq.empty_disk import explain_no_rejoin, is_guarded, list_broker_backends
from pytest_rmqha.settings.settings import Settings

SECOND_CLUSTER = (
    "a broker that returns with an empty disk is expected to serve clients as a cluster of one, because {reason} "
    "(see 'Health checks' in the manual)"
)


def gate_tests_empty_disk(configuration: Configuration, settings: Settings) -> bool:
    """Return whether a second cluster is predicted for the user's stack, and its copy can show that.

    The test discards the stack, which an upgrade would not survive. A copy of pods has other peer discovery.
    """
    if settings.is_reference or not is_disposable(settings) or settings.upgrade_first:
        return False
    if configuration.deployment.orchestration or len(configuration.brokers) < USUAL_BROKERS:
        return False
    return bool(list_empty_disk_risks(configuration, settings.series))


def list_empty_disk_risks(configuration: Configuration, series: Series) -> list[Note]:
    """Return the condition if such a broker would not rejoin, unless every proxy's health check rejects it."""
    topology = configuration.topology
    stack = StackContext(list(configuration.members.values()), series, TopologyFacts.of_topology(topology))
    reason = explain_no_rejoin(stack)
    if not reason:
        return []

    is_behind_haproxy = configuration.services.amqp_at_vip and len(configuration.balancers) == len(topology.balancers)
    if is_behind_haproxy and all(_guards_brokers(Context(stack, files)) for files in configuration.balancers.values()):
        return []
    return [Note(CONDITION, SECOND_CLUSTER.format(reason=reason))]


def _guards_brokers(balancer: Context) -> bool:
    backends = list_broker_backends(balancer)
    return bool(backends) and all(is_guarded(backend, balancer) for backend in backends)
