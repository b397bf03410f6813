"""Reports the keys of ``rmqha.yaml`` that have no effect on a folder of server files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.overrides import StatedRole
from pytest_rmqha.importers.servers.members.members import Members, find_member

_NGINX_LISTEN = re.compile(r"\blisten\s+(?:\S+:)?(\d+)")
"""Captures the port in ``listen 0.0.0.0:5672``. Any port of nginx may be stated as the entry port."""


def find_ineffective_keys(members: Members, deployment: Deployment) -> Iterator[UserInputError]:
    """Yield an error for each key that the deployment does not reflect. A key may repeat a derived value."""
    yield from _check_roles(members)
    yield from _check_hosts(members, deployment)
    yield from _check_entry_port(members, deployment)


def _list_member_names(members: Members) -> list[str]:
    names = [name for member in members.everyone for name in member.names]
    return list(dict.fromkeys(names))


def _check_roles(members: Members) -> Iterator[UserInputError]:
    known_names = _list_member_names(members)
    for name, role in members.overrides.roles.items():
        what = f"role in {members.overrides.locate('roles', name)}"
        if role == StatedRole.IGNORE and not members.is_omitted(name):
            remedy = members.overrides.advise_spelling("roles", name, known_names, "remove it")
            yield UserInputError(what, name, f"one of {', '.join(known_names)}", remedy)
        elif role == StatedRole.PROXY and not find_member(name, members.proxies):
            remedy = f"add its haproxy.cfg or nginx.conf to the sub-folder {name}, or remove the role"
            yield UserInputError(what, f"{name}: proxy", "a host with a proxy's files", remedy)


def _check_hosts(members: Members, deployment: Deployment) -> Iterator[UserInputError]:
    overrides = members.overrides
    known_names = _list_member_names(members)
    host_by_address = {host.address: host for host in deployment.topology.hosts}
    checked_keys = ("address", "interface") if members.is_copy else ("address",)
    for name, entry in overrides.hosts.items():
        is_left_out = overrides.roles.get(name) == StatedRole.IGNORE or find_member(name, members.other_proxies)
        if is_left_out:  # collect writes an entry for every host
            continue
        member = find_member(name, members.everyone)
        if member is None:
            remedy = overrides.advise_spelling("hosts", name, known_names, "remove it, or give it a role under roles")
            yield UserInputError(f"host in {overrides.locate('hosts', name)}", name, ", ".join(known_names), remedy)
            continue

        for key in checked_keys:
            stated = getattr(entry, key)
            actual = getattr(host_by_address[member.address], key)
            if stated and stated != actual:
                what = f"{key} of {name} in {overrides.locate('hosts', name, key)}"
                yield UserInputError(
                    what,
                    stated,
                    f"{actual}, the {key} of {member.name}",
                    f"write {actual}, or remove it",
                )


def _check_entry_port(members: Members, deployment: Deployment) -> Iterator[UserInputError]:
    stated_port = members.overrides.entry_port
    if not stated_port:
        return
    try:
        ports = _list_entry_ports(members, deployment)
    except UserInputError:  # the check of the files reports it
        return
    if stated_port not in ports:
        what = f"entry_port in {members.overrides.locate('entry_port')}"
        choices = " or ".join(str(port) for port in ports)
        yield UserInputError(what, stated_port, f"{choices}, as the proxy's or the brokers' files state", "remove it")


def _list_entry_ports(members: Members, deployment: Deployment) -> list[int]:
    """Return the ports on which nginx listens, or else those that clients can use according to the files."""
    unstated = replace(deployment, topology=replace(deployment.topology, entry_port=None))
    files = Configuration.of_deployment(unstated)
    derived_ports = [entry.port for entry in files.entry_ports] or [files.services.front.port]
    if any(not proxy.is_haproxy for proxy in members.proxies):
        text = "\n".join(file.text for proxy in members.proxies for file in proxy.files)
        if nginx_ports := _NGINX_LISTEN.findall(text):
            return [int(port) for port in nginx_ports]
        return [deployment.topology.entry_port or files.services.front.port]
    return derived_ports
