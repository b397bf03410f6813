"""Finds the changes between two deployments that are in no member's files: service settings, hosts and the entry point."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict

from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.results.model import FileChange
from pytest_rmqha.runs.compare.files import ADDED, CHANGED, GONE

SERVICE, HOST = "the service", "the host"
WITHHELD = ("environment", "command", "entrypoint", "healthcheck.test", "build.dockerfile", "build.args", "hosts_file")
"""These values may hold secrets that cannot be masked reliably, so only their keys are shown."""
Values = Mapping[str, str]


def compare_services(base: Deployment, now: Deployment, mask: Callable[[str], str]) -> list[FileChange]:
    """Return the changes. Members that changed in the same way share one."""
    was, here = _read_members(base), _read_members(now)
    alike: dict[tuple[str, str, tuple[str, ...], str], list[str]] = {}
    for name, member in sorted({*was, *here}, key=lambda place: (place[0] != SERVICE, place[1])):
        before, after = was.get((name, member), {}), here.get((name, member), {})
        if keys := sorted(key for key in {*before, *after} if before.get(key) != after.get(key)):
            withheld = [key for key in keys if key.startswith(WITHHELD)]
            lines = tuple(
                mask(f"{sign}{key}: {values[key]}")
                for key in keys
                for sign, values in (("-", before), ("+", after))
                if key in values and key not in withheld
            )
            note = f"changed, but not shown because of possible secrets: {', '.join(withheld)}" if withheld else ""
            what = CHANGED if before and after else ADDED if after else GONE
            alike.setdefault((name, what, lines, note), []).append(member)
    return [FileChange(name, tuple(members), what, lines, note) for (name, what, lines, note), members in alike.items()]


def _read_members(deployment: Deployment) -> dict[tuple[str, str], Values]:
    topology, found = deployment.topology, dict[tuple[str, str], Values]()
    hosts = {host.address: host for host in topology.hosts}
    for member in topology.members:
        service = deployment.services[member.service]
        values = {**service.settings, "image": service.image, "restart": service.restart, "volumes": service.volumes}
        if build := service.build:
            values["build"] = {"dockerfile": build.dockerfile, "args": build.arguments, "target": build.target}
        if member in topology.brokers:
            values |= {"version": deployment.version, "cluster formed by": topology.joined_by}
        else:
            values |= {"vip": topology.vip, "entry_port": topology.entry_port}
        host = hosts[member.address]
        found[SERVICE, member.service] = dict(_flatten(values))
        found[HOST, member.service] = dict(_flatten({**asdict(host), "sysctls": dict(host.sysctls)}))
    return found


def _flatten(values: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{prefix}{key}.")
        elif isinstance(value, list | tuple):
            yield from [(f"{prefix}{key}", ", ".join(map(str, value)))] if value else ()
        elif value is not None and (value != "" or prefix == "environment."):
            yield f"{prefix}{key}", str(value).lower() if isinstance(value, bool) else str(value)
