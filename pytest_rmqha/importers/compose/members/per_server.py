"""Makes one project of a cluster whose servers each run Compose by themselves, with the same file or with their own."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, list_candidates, mentions
from pytest_rmqha.importers.compose.members.amendment import ORIGIN, Amendment, Origin, get_origin
from pytest_rmqha.importers.compose.members.members import ImportedProxies
from pytest_rmqha.importers.compose.network.peers import is_called, list_configured_peers, reaches_only_model
from pytest_rmqha.importers.compose.roles import is_keepalived
from pytest_rmqha.importers.compose.selection.files import FILES_READ, INACTIVE, INHERITED, UNSET
from pytest_rmqha.model.findings.notes import format_list

EPMD_PORT = 4369
_SOURCE_SECTIONS = ("configs", "secrets")


def repeat_for_each_server(
    brokers: Sequence[Candidate], proxies: ImportedProxies, roles: Mapping[str, str]
) -> Amendment | None:
    """Return the members of the other servers, if the project is evidently the one that each of the peers runs."""
    broker = brokers[0]
    servers = list(dict.fromkeys(peer.host for peer in list_configured_peers(broker)))
    if len(brokers) > 1 or len(servers) < 2 or any(map(is_ipv4, servers)) or not _accepts_remote_peers(broker):
        return None
    own_names = [server for server in servers if is_called(server, broker.names)]
    if not own_names and not _takes_name_of_server(broker):
        return None
    # The servers of a keepalived pair differ in values that this project does not show.
    has_keepalived = any(is_keepalived(service) for service in list_candidates(broker.project))
    if has_keepalived or reaches_only_model(proxies.candidates, broker, servers):
        return None

    amendment = Amendment(roles)
    first_server = (own_names or servers)[0]
    origin = Origin(broker.name, has_hostname=True, server=first_server)
    amendment.add_container(broker, first_server, origin, name=broker.name)
    for proxy in proxies.candidates:
        amendment.services[proxy.name] = {**proxy.body, ORIGIN: replace(get_origin(proxy), server=first_server)}
    for server in servers:
        if server == first_server:
            continue
        name = amendment.choose_name(broker, strip_domain(server))
        amendment.add_container(broker, server, replace(origin, server=server), name=name)
        for proxy in proxies.candidates:
            name = amendment.choose_name(proxy, f"{proxy.name}-{strip_domain(server)}")
            amendment.add_container(proxy, name, replace(get_origin(proxy), server=server), name=name)

    amendment.assumptions.append(
        f"Each of the peers {format_list(servers)} is a server that runs this project, with the same variables "
        "except for its name."
    )
    amendment.substitutions.append(f"The copy runs {join_names([broker, *proxies.candidates])} once for each server.")
    return amendment


def _accepts_remote_peers(broker: Candidate) -> bool:
    return broker.body.get("network_mode") == "host" or mentions(str(broker.body.get("ports")), [EPMD_PORT])


def _takes_name_of_server(broker: Candidate) -> bool:
    """Return whether the broker is named after its machine, or by a variable that each machine sets."""
    if "@" in broker.environment.get("RABBITMQ_NODENAME", ""):
        return broker.environment["RABBITMQ_NODENAME"].endswith("@")
    if "hostname" in broker.body:
        return not broker.body["hostname"]
    return broker.body.get("network_mode") == "host"


def combine_servers(brokers: Sequence[Candidate], roles: Mapping[str, str]) -> dict[str, Any] | None:
    """Return one project with the services of each broker's own, or None if two of them are the same server."""
    servers = [_name_server(broker) for broker in brokers]
    if len(set(servers)) < len(servers):
        return None
    name_counts = Counter(name for broker in brokers for name in broker.project["services"])

    combined: dict[str, Any] = {"name": brokers[0].project["name"], "services": {}}
    for broker, server in zip(brokers, servers, strict=True):
        project = broker.project
        services = list_candidates(project)
        new_names = {name: f"{name}-{server}" for name in project["services"] if name_counts[name] > 1}
        if not broker.is_active or not roles.keys().isdisjoint(new_names):
            return None
        for service in services:
            origin = replace(get_origin(service), server=server, files=project[FILES_READ])
            body = {**_rename_references(service, services, new_names, server), ORIGIN: origin}
            if service.name in new_names:
                body.pop("container_name", None)
                if service.name == broker.name:
                    body["hostname"] = broker.body.get("hostname") or server
            combined["services"][new_names.get(service.name, service.name)] = body

        for key in _SOURCE_SECTIONS:
            entries = project.get(key) or {}
            combined.setdefault(key, {}).update({f"{name}-{server}": entry for name, entry in entries.items()})
        for key in ("networks", "volumes", INACTIVE):
            combined.setdefault(key, {}).update(project.get(key) or {})
        for key in (FILES_READ, UNSET, INHERITED):
            combined[key] = list(dict.fromkeys([*combined.get(key, ()), *project[key]]))
    return combined


def _name_server(broker: Candidate) -> str:
    _, _, node_host = broker.environment.get("RABBITMQ_NODENAME", "").partition("@")
    return strip_domain(node_host) if node_host and not is_ipv4(node_host) else strip_domain(broker.hostname)


def _rename_references(
    service: Candidate, neighbours: Sequence[Candidate], new_names: Mapping[str, str], server: str
) -> dict[str, Any]:
    """Return a service's definition with the names that its neighbours, configs and secrets have in the combination."""
    body = dict(service.body)
    if "depends_on" in body:
        body["depends_on"] = {new_names.get(name, name): condition for name, condition in body["depends_on"].items()}
    if "links" in body:
        links = [str(link).partition(":") for link in body["links"]]
        body["links"] = [new_names.get(name, name) + colon + alias for name, colon, alias in links]
    for neighbour in neighbours:
        modes = (f"service:{neighbour.name}", f"container:{neighbour.body.get('container_name')}")
        if service.body.get("network_mode") in modes:
            body["network_mode"] = f"service:{new_names.get(neighbour.name, neighbour.name)}"
    for key in _SOURCE_SECTIONS:
        if key in body:
            body[key] = [{**mount, "source": f"{mount['source']}-{server}"} for mount in body[key]]
    return body
