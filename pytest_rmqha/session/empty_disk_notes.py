"""States what a broker that returns with an empty disk would do to the stack. The gate does not test that."""

from __future__ import annotations

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.empty_disk import explain_no_rejoin, is_guarded, list_broker_backends
from pytest_rmqha.config.diagnosis.stack_context import StackContext, TopologyFacts
from pytest_rmqha.config.haproxy.check_logins import MEMBER_USER
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.model.notes import ASSUMPTION, KNOWN_RISK, Note

SECOND_CLUSTER = (
    "a broker that returns with an empty disk is expected to serve clients as a cluster of one, because {reason} "
    "(see 'A broker that returns with an empty disk' in the manual)"
)
MEMBER_USER_EXISTS = (
    f"the user {MEMBER_USER} of HAProxy's health check was created on the copy. "
    "Your cluster needs it too, or the check takes every broker out of service"
)


def list_empty_disk_risks(configuration: Configuration, series: Series) -> list[Note]:
    """Return the known risk if such a broker would not rejoin, unless every proxy's health check rejects it."""
    topology = configuration.topology
    stack = StackContext(list(configuration.members.values()), series, TopologyFacts.of_topology(topology))
    reason = explain_no_rejoin(stack)
    if not reason:
        return []

    is_behind_haproxy = configuration.services.amqp_at_vip and len(configuration.balancers) == len(topology.balancers)
    if is_behind_haproxy and all(_guards_brokers(Context(stack, files)) for files in configuration.balancers.values()):
        return []
    return [Note(KNOWN_RISK, SECOND_CLUSTER.format(reason=reason))]


def _guards_brokers(balancer: Context) -> bool:
    backends = list_broker_backends(balancer)
    return bool(backends) and all(is_guarded(backend, balancer) for backend in backends)


def list_member_user_assumptions(configuration: Configuration) -> list[Note]:
    return [Note(ASSUMPTION, MEMBER_USER_EXISTS)] if configuration.undeclared_member_login else []
