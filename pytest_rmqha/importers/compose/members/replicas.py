"""Replaces a Compose service that stands for several containers with one service for each.

If that takes a guess about the brokers or an edit of a proxy's file, the user gets it as a draft to decide on.

The rules still judge what the user's files say. No Compose command selects such a container, so a rollout leaves its
step to the operator.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.text.advice import advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.rabbitmq.broker_environment import YES
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, mentions
from pytest_rmqha.importers.compose.container_settings import get_nested
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.members.amendment import Amendment, get_origin
from pytest_rmqha.importers.compose.members.proxies import find_sidecars
from pytest_rmqha.importers.compose.network.overlay import RESET, Overlay
from pytest_rmqha.importers.compose.network.peers import asks_service_for_peers, list_peers, reaches_only_model
from pytest_rmqha.importers.compose.roles import is_keepalived, is_proxy
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.topology import AMQP

ASSUMED_NODES = 3
MAX_DRAFTED = 15
DRAFTED_DOMAIN = "cluster.test"
"""Completes the host names for long node names."""
_PINNING_CONSTRAINT = re.compile(r"\s*node\.(?:hostname|id|labels\.[^=!\s]+)\s*==")
"""Matches ``node.hostname == vm1`` or ``node.labels.mq1 == true``, but not ``node.role == worker``."""
_UNIQUE_NODE = re.compile(r"\s*node\.(?:hostname|id)\s*==")
"""Matches ``node.hostname == vm1``, which at most one node satisfies."""
_FIXED_PORT = re.compile(r"(?:^|:)\d+:\d+(?:/\w+)?$")
"""Matches in ``5672:5672``, but not in ``127.0.0.1::5672`` or ``5672-5673:5672``, where each replica gets its own."""


def reject_replicas(
    context: ImportContext, members: Sequence[Candidate], services: Sequence[Candidate], *, are_brokers: bool
) -> None:
    """Raise UserInputError if a member stands for several containers, and offer an amendment if one fits.

    ``services`` are all active ones of the project.
    """
    proxies = [service for service in services if are_brokers and _may_forward(service, members)]
    replicated = [member for member in members if _is_replicated(member, members)]
    for member in members:
        if _is_global(member) and member not in replicated:
            context.notes.assume("its placement selects one node, so Swarm runs one container.", member.name)
    if not replicated:
        return

    overlay = Overlay(context, f"{replicated[0].name}-replicas")
    amendment = Amendment(context.overrides.roles)
    needs_decision = False
    total = 0
    for member in replicated:
        hostnames = _list_hostnames(member, is_alone=len(members) == 1)
        _split(overlay, member, hostnames, proxies)
        _amend(amendment, member, hostnames)
        total += len(hostnames)
        if are_brokers:
            needs_decision |= not _are_brokers_evident(member, hostnames, proxies)
        else:
            needs_decision |= not _are_proxies_evident(member, hostnames, services)
    if not needs_decision:
        context.amendments.append(amendment)

    first = replicated[0]
    got = _describe_replication(first)
    expected = "one container per service, because the files leave open how these containers work together"
    advice = advise(*overlay.list_steps(), when=f"to test a separate service for each of {total} containers")
    raise UserInputError(f"service {join_names(replicated)}", got, expected, [advice])


def _may_forward(service: Candidate, brokers: Sequence[Candidate]) -> bool:
    return service not in brokers and (service.is_haproxy or is_proxy(service, brokers, [AMQP.port]))


def _are_brokers_evident(broker: Candidate, hostnames: Sequence[str], proxies: Sequence[Candidate]) -> bool:
    """Return whether the files show how many brokers there are, and whether these work with their new names."""
    lists_replicas = len(hostnames) > 1 and hostnames == list(dict.fromkeys(peer.host for peer in list_peers(broker)))
    is_counted = lists_replicas if _is_global(broker) else broker.replicas == str(len(hostnames))
    has_one_node_name = "@" in broker.environment.get("RABBITMQ_NODENAME", "")
    if "{{" in f"{broker.hostname} {broker.environment.get('RABBITMQ_NODENAME')}":
        has_own_names = True
    else:  # each is named after its container's id, which no list of peers can have
        has_own_names = "hostname" not in broker.body and not has_one_node_name and not lists_replicas
    looks_up_peers = asks_service_for_peers(broker) or mentions(broker.configuration, ["cluster_formation.dns"])
    if not is_counted or not has_own_names or looks_up_peers or not broker.is_active:
        return False
    return not reaches_only_model(proxies, broker, hostnames)


def _are_proxies_evident(proxy: Candidate, hostnames: Sequence[str], services: Sequence[Candidate]) -> bool:
    """Return whether the proxies are alike, which those of a keepalived pair are not."""
    if is_keepalived(proxy) or find_sidecars(proxy, services):
        return False
    return _is_global(proxy) or proxy.replicas == str(len(hostnames))


def _amend(amendment: Amendment, member: Candidate, hostnames: Sequence[str]) -> None:
    origin = get_origin(member)
    amendment.add_container(member, hostnames[0], origin, name=member.name)
    for hostname in hostnames[1:]:
        amendment.add_container(member, hostname, origin, name=amendment.choose_name(member, strip_domain(hostname)))

    names = format_list(hostnames)
    amendment.substitutions.append(f"{member.name}: each of its containers is a service of its own, on {names}.")
    if _is_global(member):
        amendment.assumptions.append(f"{member.name}: Swarm runs it on {format_count(len(hostnames), 'node')}.")
    elif len(hostnames) > 1 and _needs_swarm(member):
        amendment.assumptions.append(
            f"{member.name}: Swarm runs it. Compose could start only one replica, because each needs the same "
            "published port, address or container name."
        )


def _needs_swarm(member: Candidate) -> bool:
    if member.addresses or "container_name" in member.body or member.body.get("network_mode") == "host":
        return True
    for port in member.body.get("ports", ()):
        is_fixed = str(port.get("published")).isdecimal() if isinstance(port, dict) else _FIXED_PORT.search(str(port))
        if is_fixed:
            return True
    return False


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
