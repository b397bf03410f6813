"""Refuses a Compose service that stands for several containers, and drafts one service for each."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.advice import advise
from pytest_rmqha.config.rabbitmq.broker_environment import YES
from pytest_rmqha.deployment.compose.candidate import Candidate, join_names
from pytest_rmqha.deployment.compose.container_settings import get_nested
from pytest_rmqha.deployment.compose.context import ImportContext
from pytest_rmqha.deployment.compose.overlay import RESET, Overlay
from pytest_rmqha.deployment.compose.peers import asks_service_for_peers, list_peers
from pytest_rmqha.errors import UserInputError

ASSUMED_NODES = 3
MAX_DRAFTED = 15
DRAFTED_DOMAIN = "cluster.test"
"""Completes the host names for long node names."""
_PINNING_CONSTRAINT = re.compile(r"\s*node\.(?:hostname|id|labels\.[^=!\s]+)\s*==")
"""Matches ``node.hostname == vm1`` or ``node.labels.mq1 == true``, but not ``node.role == worker``."""
_UNIQUE_NODE = re.compile(r"\s*node\.(?:hostname|id)\s*==")
"""Matches ``node.hostname == vm1``, which at most one node satisfies."""


def reject_replicas(context: ImportContext, members: Sequence[Candidate], *, proxies: Sequence[Candidate] = ()) -> None:
    """Raise UserInputError if any of the services stands for several containers. ``proxies`` forward to them."""
    replicated = [member for member in members if _is_replicated(member, members)]
    for member in members:
        if _is_global(member) and member not in replicated:
            context.notes.assume("its placement selects one node, so Swarm runs one container.", member.name)
    if not replicated:
        return

    overlay = Overlay(context, f"{replicated[0].name}-replicas")
    total = 0
    for member in replicated:
        hostnames = _list_hostnames(member, is_alone=len(members) == 1)
        _split(overlay, member, hostnames, proxies)
        total += len(hostnames)

    first = replicated[0]
    got = _describe_replication(first)
    expected = "one container per service; replicas are not supported"
    advice = advise(*overlay.list_steps(), when=f"to test a separate service for each of {total} containers")
    raise UserInputError(f"service {join_names(replicated)}", got, expected, [advice])


def _describe_replication(member: Candidate) -> str:
    if member.replicas != "1":
        return f"{member.replicas} replicas"
    if _is_global(member) or "{{" in member.hostname:
        return "a service that Swarm replicates"
    return "one broker whose peer discovery expects others, as 'docker compose up --scale' would start them"


def _is_replicated(member: Candidate, members: Sequence[Candidate]) -> bool:
    if member.replicas != "1" or "{{" in member.hostname:
        return True
    if len(members) == 1 and asks_service_for_peers(member):
        return True
    return _is_global(member) and not _is_pinned(member, members)


def _is_global(member: Candidate) -> bool:
    return bool(get_nested(member.body, "deploy", "mode") == "global")


def _is_pinned(member: Candidate, members: Sequence[Candidate]) -> bool:
    """Return whether the placement names a node, or a label that tells this service from the others of its role."""
    constraints = _list_pinning_constraints(member)
    if any(_UNIQUE_NODE.match(constraint) for constraint in constraints):
        return True
    others = [other for other in members if other is not member]
    is_distinct = all(_list_pinning_constraints(other) != constraints for other in others)
    return bool(constraints and others) and is_distinct


def _list_pinning_constraints(member: Candidate) -> list[str]:
    constraints = get_nested(member.body, "deploy", "placement", "constraints")
    if not isinstance(constraints, list):
        return []
    return [str(constraint) for constraint in constraints if _PINNING_CONSTRAINT.match(str(constraint))]


def _list_hostnames(member: Candidate, *, is_alone: bool) -> list[str]:
    """Return a host name for each container: those of its peers, if they are evidently its own replicas."""
    peers = list(dict.fromkeys(peer.host for peer in list_peers(member)))
    if is_alone and len(peers) > 1:
        return peers

    if member.replicas.isdecimal() and member.replicas != "1":
        count = min(max(int(member.replicas), 1), MAX_DRAFTED)
    elif is_alone and (_is_global(member) or member.replicas != "1" or asks_service_for_peers(member)):
        count = ASSUMED_NODES
    else:
        count = 1
    first = member.name if "{{" in member.hostname else member.hostname
    hostnames = [first, *(f"{member.name}-{number}" for number in range(2, count + 1))]
    if member.environment.get("RABBITMQ_USE_LONGNAME", "").lower() not in YES:
        return hostnames
    return [name if "." in name else f"{name}.{DRAFTED_DOMAIN}" for name in hostnames]


def _split(overlay: Overlay, member: Candidate, hostnames: Sequence[str], proxies: Sequence[Candidate]) -> None:
    """Make the service the first container, and add a service for each of the others."""
    overlay.rename_host(member, hostnames[0])
    copies = [overlay.add_copy(member, hostname) for hostname in hostnames[1:]]
    for name in (member.name, *copies):
        if "scale" in member.body:
            overlay.amend(name, scale=RESET)
        if "deploy" in member.body:
            overlay.amend(name, deploy="{mode: replicated, replicas: 1}")
    overlay.add_servers(proxies, member, copies)
