"""Predicts from the files what becomes of a broker that returns with an empty disk; see docs/empty-disk.md."""

from __future__ import annotations

from pytest_rmqha.config.diagnosis.certainty import list_client_backends
from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.stack_context import StackContext
from pytest_rmqha.config.haproxy.check_logins import list_check_lines, list_check_logins
from pytest_rmqha.config.haproxy.parser import Section
from pytest_rmqha.config.lint.peers import BACKEND, KUBERNETES_BACKENDS, get_backend_name
from pytest_rmqha.model import releases

WRITING_USER = "balancer-check"
"""The user of the check that writes to the metadata store."""
WRITING_LOGIN_VARIABLE = "BROKER_CHECK"
"""Holds that user's login in the manual's form of the check."""


def explain_no_rejoin(stack: StackContext) -> str:
    """Return why such a broker is expected not to rejoin its cluster, or an empty string if it should."""
    if len(stack.brokers) < 2 or stack.series is None:
        return ""
    version = stack.series.name
    if stack.facts and stack.facts.is_joined_by_hand:
        return "the cluster is joined by commands, and not by peer discovery"
    if releases.BLANK_MEMBER_REJECTED.is_in(version) and releases.BLANK_MEMBER_REJOINS.is_missing_from(version):
        return f"peer discovery of RabbitMQ {version} cannot rejoin a broker that its peers remember"
    if releases.KUBERNETES_WITHOUT_API.is_in(version) and _uses_kubernetes_discovery(stack):
        return "with Kubernetes peer discovery, the first pod joins no other"
    return ""


def _uses_kubernetes_discovery(stack: StackContext) -> bool:
    backends = [broker.values.get(BACKEND) for broker in stack.brokers]
    return any(backend and get_backend_name(backend) in KUBERNETES_BACKENDS for backend in backends)


def list_unguarded_backends(context: Context) -> list[Section]:
    """Return the sections for the test clients whose health checks such a broker passes as a cluster of one."""
    return [backend for backend in list_client_backends(context) if not _needs_member_login(backend, context)]


def _needs_member_login(backend: Section, context: Context) -> bool:
    """Return whether the backend's check, or one that it tracks, logs in as a user that a blank broker lacks."""
    tracked_names = {server.value_of("track").partition("/")[0] for server in backend.servers}
    tracked = [section for section in context.sections if section.is_backend and section.name in tracked_names]

    users = set()
    for section in (backend, *tracked):
        users.update(login.user for login in list_check_logins(section))
        if any(WRITING_LOGIN_VARIABLE in line for line in list_check_lines(section)):
            users.add(WRITING_USER)
    return bool(users - context.stack.boot_users)
