"""Reports the keys of ``rmqha.yaml`` that have no effect on a folder of server files."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from pytest_rmqha.config.deployment.servers.members import Members
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.errors import UserInputError, suggest


def find_ineffective_keys(members: Members, deployment: Deployment) -> Iterator[UserInputError]:
    """Yield an error for each key that the deployment does not reflect. One that repeats a derived value is accepted."""
    overrides, everyone = members.overrides, [*members.brokers, *members.proxies]
    known = list(dict.fromkeys(name for member in everyone for name in member.names))
    hosts = {host.address: host for host in deployment.topology.hosts}
    for name, role in overrides.roles.items():
        what = f"role in {overrides.locate('roles', name)}"
        if role == "ignore" and not members.is_left_out(name):
            yield UserInputError(what, name, f"one of {', '.join(known)}", suggest(name.lower(), known, "remove it"))
        elif role == "proxy" and not any(proxy.is_called(name) for proxy in members.proxies):
            remedy = f"add its haproxy.cfg or nginx.conf to the sub-folder {name}, or remove the role"
            yield UserInputError(what, f"{name}: proxy", "a host with a proxy's files", remedy)
    for name, stated in overrides.hosts.items():
        if (member := next((one for one in everyone if one.is_called(name)), None)) is None:
            remedy = suggest(name.lower(), known, "remove it, or give it a role under roles")
            yield UserInputError(f"host in {overrides.locate('hosts', name)}", name, ", ".join(known), remedy)
            continue
        for key in ("address", "interface"):
            if (value := getattr(stated, key)) not in ("", actual := getattr(hosts[member.address], key)):
                what, expected = f"{key} of {name} in {overrides.locate('hosts', name, key)}", f"that of {member.name}"
                yield UserInputError(what, value, expected, f"write {actual}, or remove it")
    if port := overrides.entry_port:
        with contextlib.suppress(UserInputError):  # the check of the files reports it
            ports = [Configuration.of_deployment(deployment).services.front.port]
            if deployment.topology.entry_port:
                text = "\n".join(file.text for proxy in members.proxies for file in proxy.files)
                ports = [int(one) for one in re.findall(r"\blisten\s+(?:\S+:)?(\d+)", text)] or ports
            if port not in ports:
                expected = f"{' or '.join(map(str, ports))}, as the proxy's or the brokers' files state"
                yield UserInputError(f"entry_port in {overrides.locate('entry_port')}", port, expected, "remove it")
