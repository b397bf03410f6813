"""Finds the changes between two deployments that are in no member's files: services, hosts and the entry point."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, replace

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.results.compare.files import ADDED, CHANGED, GONE
from pytest_rmqha.results.model import FileChange

SERVICE = "the service"
HOST = "the host"
WITHHELD = ("environment", "command", "entrypoint", "healthcheck.test", "build.dockerfile", "build.args", "hosts_file")
"""These values may hold secrets that cannot be masked reliably, so only their keys are shown."""

FlatSettings = Mapping[str, str]
"""Values by their dotted key, such as ``build.target``."""


def compare_services(base: Deployment, now: Deployment, mask: Callable[[str], str]) -> list[FileChange]:
    """Return the changes of the services, and then those of their hosts."""
    return [
        *_compare_members(SERVICE, _read_services(base), _read_services(now), mask),
        *_compare_members(HOST, _read_hosts(base), _read_hosts(now), mask),
    ]


def _compare_members(
    name: str, old: Mapping[str, FlatSettings], new: Mapping[str, FlatSettings], mask: Callable[[str], str]
) -> list[FileChange]:
    """Compare the settings of each member. Members that changed in the same way share one change."""
    groups: dict[FileChange, list[str]] = {}
    for member in sorted(old.keys() | new.keys()):
        before = old.get(member, {})
        after = new.get(member, {})
        if before != after:
            change = _describe_change(name, before, after, mask)
            groups.setdefault(change, []).append(member)
    return [replace(change, members=tuple(members)) for change, members in groups.items()]


def _describe_change(name: str, before: FlatSettings, after: FlatSettings, mask: Callable[[str], str]) -> FileChange:
    changed_keys = [key for key in before.keys() | after.keys() if before.get(key) != after.get(key)]
    lines = []
    withheld_keys = []
    for key in sorted(changed_keys):
        if key.startswith(WITHHELD):
            withheld_keys.append(key)
            continue
        if key in before:
            lines.append(mask(f"-{key}: {before[key]}"))
        if key in after:
            lines.append(mask(f"+{key}: {after[key]}"))

    note = ""
    if withheld_keys:
        note = "changed, but not shown because of possible secrets: " + ", ".join(withheld_keys)

    if not before:
        what = ADDED
    elif not after:
        what = GONE
    else:
        what = CHANGED
    return FileChange(name=name, members=(), what=what, lines=tuple(lines), note=note)


def _read_services(deployment: Deployment) -> dict[str, FlatSettings]:
    """Return the settings of each member's service."""
    topology = deployment.topology
    settings: dict[str, FlatSettings] = {}
    for member in topology.members:
        service = deployment.services[member.service]
        values = {**service.settings, "image": service.image, "restart": service.restart, "volumes": service.volumes}
        if build := service.build:
            values["build"] = {"dockerfile": build.dockerfile, "args": build.arguments, "target": build.target}
        if member in topology.brokers:
            values |= {"version": deployment.version, "cluster formed by": topology.joined_by}
        else:
            values |= {"vip": topology.vip, "entry_port": topology.entry_port}
        settings[member.service] = dict(_flatten(values))
    return settings


def _read_hosts(deployment: Deployment) -> dict[str, FlatSettings]:
    """Return the settings of each member's host."""
    hosts = {host.address: host for host in deployment.topology.hosts}
    settings: dict[str, FlatSettings] = {}
    for member in deployment.topology.members:
        host = hosts[member.address]
        values = {**asdict(host), "sysctls": dict(host.sysctls)}
        settings[member.service] = dict(_flatten(values))
    return settings


def _flatten(values: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the dotted key and the text of each value that is set."""
    keeps_empty = prefix == "environment."  # an empty variable differs from an unset one
    for name, value in values.items():
        key = f"{prefix}{name}"
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{key}.")
        elif isinstance(value, list | tuple):
            if value:
                yield key, ", ".join(str(item) for item in value)
        elif isinstance(value, bool):
            yield key, str(value).lower()
        elif value is not None and (value != "" or keeps_empty):
            yield key, str(value)
