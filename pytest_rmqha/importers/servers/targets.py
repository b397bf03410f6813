"""Refuses a run on the servers themselves if the files leave open where its faults or its load would land.

A copy may be tested on an assumption. On servers, a wrong one would strike another service.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.base.text.advice import (
    Draft,
    advise,
)
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.network import list_vips
from pytest_rmqha.importers.overrides import StatedRole, draft_roles
from pytest_rmqha.importers.servers.members.members import Members, find_member
from pytest_rmqha.importers.servers.members.network import ServerNetwork, list_amqp_hosts

EXPECTED = "one, because no fault is aimed by a guess"
UNCHANGED = "Nothing was changed"


def find_open_targets(members: Members, network: ServerNetwork, deployment: Deployment) -> Iterator[UserInputError]:
    """Yield an error for each target that has several candidates, of which ``rmqha.yaml`` states none."""
    yield from _check_balancers(members)

    vips = _list_vip_candidates(members, network)
    if len(vips) > 1 and not members.overrides.vip:
        yield _ask_to_choose("VIP of the stack", "vip", vips)
        return  # the ports depend on the VIP

    if not members.overrides.entry_port:
        ports = _list_port_candidates(deployment)
        if len(ports) > 1:
            yield _ask_to_choose("AMQP port of the entry point", "entry_port", ports)


def _ask_to_choose(what: str, key: str, candidates: Mapping[str, str]) -> UserInputError:
    """Return the error for these candidates, each of which is given with its place in the files."""
    alternatives = []
    for value, place in candidates.items():
        alternatives.append(advise(Draft({key: value}), when=f"if RabbitMQ's clients use {value} ({place})"))
    return UserInputError(what, " or ".join(candidates), EXPECTED, alternatives, note=UNCHANGED)


def _list_vip_candidates(members: Members, network: ServerNetwork) -> dict[str, str]:
    """Return the VIPs on which HAProxy may accept AMQP, or else all of them, each with its VRRP instance."""
    instances = {}
    amqp_hosts = set()
    for proxy in members.proxies:
        amqp_hosts.update(list_amqp_hosts(members, proxy))
        for statement in proxy.vrrp_statements:
            for vip in list_vips([statement]):
                instances[vip] = statement.block[0]

    vips = [vip for vip in network.all_vips if is_ipv4(vip)]
    # A wildcard, or a name that no file resolves, may stand for any of the VIPs.
    if all(is_ipv4(host) and host not in WILDCARD_HOSTS for host in amqp_hosts):
        vips = [vip for vip in vips if vip in amqp_hosts] or vips
    return {vip: instances[vip] for vip in vips}


def _list_port_candidates(deployment: Deployment) -> dict[str, str]:
    try:
        entry_ports = Configuration.of_deployment(deployment).entry_ports
    except UserInputError:  # the check of the files reports it
        return {}
    return {str(entry.port): entry.where for entry in entry_ports if entry.is_preferred}


def _check_balancers(members: Members) -> Iterator[UserInputError]:
    """Report each host whose HAProxy, unlike that of others, forwards no AMQP. It may be another service's."""
    unrelated = [proxy for proxy in members.proxies if not list_amqp_hosts(members, proxy)]
    if len(unrelated) == len(members.proxies):
        return
    stated = members.overrides.list_names(StatedRole.PROXY)
    for proxy in unrelated:
        is_stated = any(proxy.is_called(name) for name in stated)
        # A host has one role, so a broker's HAProxy cannot be given one.
        if is_stated or find_member(proxy.name, members.brokers):
            continue
        alternatives = [
            advise(draft_roles([proxy.name], StatedRole.IGNORE), when="if it belongs to another service"),
            advise(draft_roles([proxy.name], StatedRole.PROXY), when="if it is a balancer of this stack"),
        ]
        got = "an HAProxy that forwards no AMQP"
        expected = "a stated role, because no fault is aimed by a guess"
        yield UserInputError(f"role of {proxy.name}", got, expected, alternatives, note=UNCHANGED)
