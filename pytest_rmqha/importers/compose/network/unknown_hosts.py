"""Explains the peers and the proxies' servers that are no members of a Compose project, and drafts the members."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.base.text.advice import Command, Draft, Step, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.compose.candidate import Candidate, join_names
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.members.members import ImportedProxies
from pytest_rmqha.importers.compose.network.overlay import Overlay
from pytest_rmqha.importers.compose.network.peers import is_any_called, is_called, list_all_peers, list_peers
from pytest_rmqha.importers.overrides import StatedRole, draft_roles

NO_PUBLISHED_PORT = "write the brokers' names and their own ports, because no port is published during a run"


def explain_unknown_hosts(
    context: ImportContext,
    unknown_hosts: Mapping[str, str],
    brokers: Sequence[Candidate],
    proxies: ImportedProxies,
    other_services: Sequence[Candidate],
) -> UserInputError:
    """Return the error for hosts that are not members. Some of them may be among the project's other services."""
    named_services = []
    absent_hosts = []
    for host in unknown_hosts:
        services = [service for service in other_services if is_called(host, service.names)]
        if services:
            named_services.append(services[0])
        else:
            absent_hosts.append(host)

    what = "peers and proxy servers"
    got = ", ".join(f"{host} ({place})" for host, place in unknown_hosts.items())
    hostnames = ", ".join(broker.hostname for broker in brokers)
    expected = f"only the project's brokers ({hostnames})"

    addresses = [host for host in absent_hosts if is_ipv4(host)]
    names = [host for host in absent_hosts if not is_ipv4(host) and not host.endswith(".docker.internal")]
    steps = _draft_services(named_services)
    if addresses:
        steps.append(_draft_addresses(addresses, brokers, proxies))
    if names:
        steps += _draft_names(context, names, brokers, proxies)
    if not steps:  # all of them are names such as host.docker.internal
        return UserInputError(what, got, expected, NO_PUBLISHED_PORT)

    alternatives = [advise(*steps, when="if the names are right and these are brokers")]
    if absent_hosts and len(brokers) > len(absent_hosts):
        alternatives.append(advise(draft_roles(absent_hosts, StatedRole.IGNORE), when="if they are meant to be absent"))
    note = _explain_stale_servers(names, brokers, proxies)
    return UserInputError(what, got, expected, alternatives, note=note)


def _explain_stale_servers(names: Sequence[str], brokers: Sequence[Candidate], proxies: ImportedProxies) -> str:
    """Say that the real proxy has the same problem, if it names unknown hosts in place of some brokers."""
    server_hosts = [server.host for server in proxies.servers]
    mapped_hosts = {name for proxy in proxies.candidates for name, _ in proxy.extra_hosts}
    stale_names = [name for name in names if name in server_hosts and name not in mapped_hosts]
    unnamed_brokers = _select_unnamed(brokers, server_hosts)
    if not stale_names or not unnamed_brokers:
        return ""
    return (
        f"That repairs only the copy. Unless a DNS server outside the project knows {', '.join(stale_names)}, your "
        f"real proxy cannot reach these servers either: write {join_names(unnamed_brokers)} in its server lines instead"
    )


def export_profiles(services: Sequence[Candidate]) -> Command:
    """Return the command that activates the services, and keeps the active ones."""
    bodies = list(services[0].project["services"].values())
    bodies += [service.body for service in services]
    profiles = [str(body["profiles"][0]) for body in bodies if body.get("profiles")]
    return Command("export COMPOSE_PROFILES=" + ",".join(dict.fromkeys(profiles)))


def _draft_services(services: Sequence[Candidate]) -> list[Step]:
    """Return the steps that make brokers of these services."""
    steps: list[Step] = []
    if active_names := [service.name for service in services if service.is_active]:
        steps.append(draft_roles(active_names, StatedRole.BROKER))
    if inactive := [service for service in services if not service.is_active]:
        steps.append(export_profiles(inactive))
    return steps


def _draft_addresses(addresses: Sequence[str], brokers: Sequence[Candidate], proxies: ImportedProxies) -> Draft:
    """Give the addresses to the brokers that the proxies do not name otherwise, in their order."""
    unnamed = _select_unnamed(brokers, [server.host for server in proxies.servers]) or brokers
    hosts = {broker.name: {"address": address} for broker, address in zip(unnamed, addresses, strict=False)}
    return Draft({"hosts": hosts})


def _draft_names(
    context: ImportContext, names: Sequence[str], brokers: Sequence[Candidate], proxies: ImportedProxies
) -> list[Step]:
    """Give each name to a broker that the same files do not name, and add a broker only when there is none.

    Otherwise a service that only serves as a model would become one more broker.
    """
    peers = [peer.host for peer in list_all_peers(brokers)]
    # A broker that names one peer joins it. One that names several lists the whole cluster, including itself.
    not_among_peers = [broker for broker in _select_unnamed(brokers, peers) if _count_peers(broker) != 1]
    not_among_servers = _select_unnamed(brokers, [server.host for server in proxies.servers])

    overlay = Overlay(context, "brokers")
    model = brokers[-1]
    copies = []
    for name in names:
        if name in peers and not_among_peers:
            overlay.rename_host(not_among_peers.pop(0), name)
        elif name not in peers and not_among_servers:
            overlay.add_alias(not_among_servers.pop(0), name)
        else:
            copies.append(overlay.add_copy(model, name))
    if len(brokers) == 1:
        overlay.add_servers(proxies.candidates, model, copies)
    return overlay.list_steps()


def _select_unnamed(brokers: Sequence[Candidate], hosts: Sequence[str]) -> list[Candidate]:
    return [broker for broker in brokers if not is_any_called(hosts, broker.names)]


def _count_peers(broker: Candidate) -> int:
    return len({peer.host for peer in list_peers(broker)})
