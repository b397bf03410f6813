"""Checks that every broker that the files of a Compose project name is one of its members."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence

from pytest_rmqha.config.compose.interpolation import InterpolationError, interpolate
from pytest_rmqha.config.deployment.compose.brokers import name_files
from pytest_rmqha.config.deployment.compose.files import INACTIVE
from pytest_rmqha.config.deployment.compose.roles import Candidate, join_text
from pytest_rmqha.config.deployment.discovery import HOST_NAME, locate_peers
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME
from pytest_rmqha.config.haproxy.binds import DEFAULT_MANAGEMENT_PORTS, FAMILY, NO_TCP_PORT
from pytest_rmqha.config.haproxy.parser import find_amqp_sections, find_unused_backends, read_sections
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError

Reference = tuple[str, str]
"""A host, and the place that names it."""
PER_SERVER = "One Compose file per server is not supported"
_JOIN = re.compile(r"join_cluster[^;&|\n@]*@([^\s;&|)]+)")
_PEER_VARIABLE = re.compile(
    r"(?!.*(?:PASS|COOKIE|SECRET|TOKEN|CRED|AUTH|MAIL|CLUSTER_NAME)).*(?:CLUSTER|JOIN|PEER|SEED)"
)
_HOST_VARIABLE = re.compile(r"CLUSTER_WITH|JOIN_CLUSTER_HOST")
_SERVER = re.compile(r"\b(?:server|proxy_pass)\s+([\w.-]+):(\d+)")


def list_peers(one: Candidate) -> Iterator[Reference]:
    """Yield the hosts that a broker's settings, join commands and variables name as its peers."""
    files = name_files(one, Service(files=one.files), Notes()).files
    yield from locate_peers(MemberFiles(files, environment=one.environment))
    script = re.sub(r"\becho\s[^;&|\n]*", "", one.start_script)
    known = {**dict.fromkeys(re.findall(r"\$\{?(\w+)\b(?!:?-)", script), "?"), **one.environment}
    for word in _JOIN.findall(script):
        with contextlib.suppress(InterpolationError):
            if HOST_NAME.fullmatch(host := re.sub("[\"']", "", interpolate(word, known))):
                yield host, f"join_cluster of {one.name}"
    for key, value in one.environment.items():
        has_nodes = _PEER_VARIABLE.match(key) and "://" not in value  # in a URL, '@' belongs to the credentials
        nodes = re.findall(rf"\w@({HOST_NAME.pattern})", value) if has_nodes else []
        is_host = _HOST_VARIABLE.fullmatch(key) and HOST_NAME.fullmatch(value)
        yield from ((host, f"{key} of {one.name}") for host in ([value] if is_host else nodes))


def list_servers(proxy: Candidate, ports: Collection[int]) -> Iterator[Reference]:
    """Yield the hosts to which a proxy forwards the brokers' AMQP ``ports`` or their management API."""
    known = {str(port) for port in (*ports, *DEFAULT_MANAGEMENT_PORTS)}
    for file in proxy.files:
        servers = _SERVER.findall(join_text([file])) if file.target.endswith(".conf") and not proxy.is_haproxy else []
        found = [host for host, port in servers if port in known]
        sections = read_sections(file, proxy.environment) if proxy.is_haproxy and file.target.endswith(".cfg") else []
        amqp, unused = find_amqp_sections(sections, ports), find_unused_backends(sections)
        for section in (one for one in sections if not one.is_disabled and one not in unused):
            for server in (one for one in section.servers if "disabled" not in one.options):
                host, _, port = FAMILY.sub("", server.address).partition(":")
                found += [host] * ((section in amqp or port in known) and not NO_TCP_PORT.match(server.address))
        yield from (
            (host, file.origin.name) for host in found if HOST_NAME.fullmatch(host) and not host.startswith(LOOPBACK)
        )


def is_called(host: str, names: Iterable[str]) -> bool:
    """Return whether the host is one of the addresses, or one of the names with any domain."""
    return host in names if is_ipv4(host) else host.lower().split(".")[0] in {n.lower().split(".")[0] for n in names}


def find_strangers(
    references: Iterable[Reference], members: Sequence[Candidate], known: Iterable[str] = ()
) -> dict[str, str]:
    """Return the first place that names each host that is neither a member nor ``known``."""
    names = [*known, *(name for one in members for name in one.names)]
    names += [name for one in members for name, address in one.extra_hosts if address in names]
    found: dict[str, str] = {}
    for host, place in references:
        if not host.startswith(LOOPBACK) and not is_called(host, names):
            found.setdefault(host, place)
    return found


def explain_strangers(
    strangers: dict[str, str], brokers: Sequence[Candidate], others: Sequence[Candidate]
) -> UserInputError:
    """Return the error for hosts that are no members. ``others`` are the project's remaining services."""
    owners = {host: next((one for one in others if is_called(host, one.names)), None) for host in strangers}
    services = [one for one in owners.values() if one]
    absent, steps = [host for host, one in owners.items() if not one], []
    if active := [one.name for one in services if one.name not in one.project[INACTIVE]]:
        steps.append(
            f"state 'roles: {{{', '.join(f'{name}: broker' for name in dict.fromkeys(active))}}}' in {FILE_NAME}"
        )
    if inactive := [one for one in services if one.name in one.project[INACTIVE]]:
        steps.append(f"set {format_profiles(inactive)}")
    if addresses := [host for host in absent if is_ipv4(host)]:
        pairs = (f"{one.name}: {{address: {address}}}" for one, address in zip(brokers, addresses, strict=False))
        example = f"hosts: {{{', '.join(pairs)}}}"
        steps.append(
            f"write the brokers' names instead of addresses, or give each its address in {FILE_NAME}, as in '{example}'"
        )
    if names := [host for host in absent if not is_ipv4(host) and not host.endswith(".docker.internal")]:
        added = ", ".join(f"{host.split('.')[0]}: {{extends: {brokers[-1].name}, hostname: {host}}}" for host in names)
        steps.append(f"correct the names, or add the services '{added}'")
    remedy = (
        "; ".join(steps) or "write the brokers' names and their own ports, because no port is published during a run"
    )
    if 0 < len(absent) < len(brokers):
        remedy += f". If they are meant to be absent, state 'roles: {{{', '.join(f'{host}: ignore' for host in absent)}}}' in {FILE_NAME}"
    elif absent and len(brokers) == 1:
        remedy += f". {PER_SERVER}"
    got = ", ".join(f"{host} ({place})" for host, place in strangers.items())
    expected = f"only the project's brokers ({', '.join(one.hostname for one in brokers)})"
    return UserInputError("peers and proxy servers", got, expected, remedy)


def format_profiles(services: Sequence[Candidate]) -> str:
    """Return the assignment that activates the services, and keeps the active ones."""
    bodies = (*services[0].project["services"].values(), *(one.body for one in services))
    return f"COMPOSE_PROFILES={','.join(dict.fromkeys(str(body['profiles'][0]) for body in bodies if body.get('profiles')))}"
