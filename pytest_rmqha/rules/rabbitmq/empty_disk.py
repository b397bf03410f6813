"""Predicts from the files what becomes of a broker that returns with an empty disk; see docs/health-checks.md."""

from __future__ import annotations

from pytest_rmqha.formats.haproxy.checks.logins import (
    WRITING_LOGIN_VARIABLE,
    WRITING_USER,
    list_check_lines,
    list_check_logins,
)
from pytest_rmqha.formats.haproxy.parser import Section, find_unused_backends, mentions_port
from pytest_rmqha.model import releases
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.preflight.peers import BACKEND, KUBERNETES_BACKENDS, get_backend_name


def explain_no_rejoin(stack: StackContext) -> str:
    """Return why such a broker is expected not to rejoin its cluster, or an empty string if it should."""
    if len(stack.brokers) < 2 or stack.series is None:
        return ""
    version = stack.series.name
    if stack.facts and stack.facts.is_joined_by_hand:
        return "the cluster is joined by commands, and not by peer discovery"
    has_fix = releases.parse_release(stack.series.release) >= releases.parse_release(releases.BLANK_MEMBER_FIX)
    rejoins = has_fix or releases.BLANK_MEMBER_REJOINS.is_in(version)
    if releases.BLANK_MEMBER_REJECTED.is_in(version) and not rejoins:
        return f"peer discovery of RabbitMQ {version} cannot rejoin a broker that its peers remember"
    if releases.KUBERNETES_WITHOUT_API.is_in(version) and _uses_kubernetes_discovery(stack):
        return "with Kubernetes peer discovery, the first pod joins no other"
    return ""


def _uses_kubernetes_discovery(stack: StackContext) -> bool:
    backends = [broker.values.get(BACKEND) for broker in stack.brokers]
    return any(backend and get_backend_name(backend) in KUBERNETES_BACKENDS for backend in backends)


def list_broker_backends(context: Context) -> list[Section]:
    """Return the sections in use whose servers are the brokers' AMQP ports."""
    unused = find_unused_backends(context.sections)
    backends = []
    for section in context.sections:
        addresses = [[server.address] for server in section.servers]
        if mentions_port(addresses, context.stack.amqp_ports) and not section.is_disabled and section not in unused:
            backends.append(section)
    return backends


def is_guarded(backend: Section, context: Context) -> bool:
    """Return whether each server's check, or the one that it tracks, logs in as a user that a blank broker lacks."""
    backends_by_name = {section.name: section for section in context.sections if section.is_backend}
    for server in backend.servers:
        tracked_backend, separator, _ = server.value_of("track").partition("/")
        checking = backends_by_name.get(tracked_backend) if separator else backend
        if not server.is_checked or checking is None or not _list_users(checking) - context.stack.boot_users:
            return False
    return True


def _list_users(section: Section) -> set[str]:
    users = {login.user for login in list_check_logins(section)}
    if any(WRITING_LOGIN_VARIABLE in line for line in list_check_lines(section)):
        users.add(WRITING_USER)
    return users
