"""Describes what was understood of a deployment, as plain data for the plan and the reports."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.deployment.manual_setup import NOT_APPLIED
from pytest_rmqha.config.source.config_file import find_file
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.report.terminal.layout import format_table, get_width, wrap
from pytest_rmqha.topology import HAPROXY, Topology

COLUMNS = ("host", "address", "interface", "services")
MAX_IGNORED = 10


@dataclass(frozen=True)
class Description:
    """A deployment in words. Each of the ``rows`` has the ``COLUMNS`` of one host."""

    folder: str
    rows: tuple[tuple[str, str, str, str], ...]
    entry_point: str
    joined_by: str
    version: str = ""
    definitions: str = ""
    assumptions: tuple[str, ...] = ()
    substitutions: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()


def describe(deployment: Deployment) -> Description:
    topology, skipped = deployment.topology, format_list(deployment.skipped_setup, MAX_IGNORED)
    programs = {broker.service: "RabbitMQ" for broker in topology.brokers}
    for proxy in topology.balancers:
        has_keepalived = topology.vip and find_file(deployment.services[proxy.service].files, "keepalived.conf")
        name = "HAProxy" if proxy.program == HAPROXY else proxy.program
        programs[proxy.service] = f"{name}, keepalived" if has_keepalived else name
    rows = []
    for host in topology.hosts:
        names = [member.service for member in topology.members if member.address == host.address]
        services = (programs[name] if name == host.name else f"{programs[name]} ({name})" for name in names)
        rows.append((host.name, host.address, host.interface, ", ".join(services)))
    return Description(
        str(deployment.folder),
        tuple(rows),
        _describe_entry_point(topology),
        topology.joined_by,
        deployment.version,
        deployment.imported.origin.name if deployment.imported else "",
        (*[f"{skipped}: {NOT_APPLIED}."] * bool(skipped), *deployment.assumptions),
        deployment.substitutions,
        deployment.ignored,
    )


def _describe_entry_point(topology: Topology) -> str:
    if topology.vip:
        return f"VIP {topology.vip}"
    port = f":{topology.entry_port}" if topology.entry_port and topology.balancers else ""
    members = ", ".join(f"{one.service} ({one.address}{port})" for one in topology.balancers or topology.brokers)
    kind = {0: "list of brokers", 1: "one proxy"}.get(len(topology.balancers), "list of proxies")
    return f"{kind}: {members}"


def format_description(description: Description) -> list[str]:
    """Return the lines for the terminal."""
    facts = [
        ("entry point", description.entry_point),
        ("cluster formed by", description.joined_by),
        ("RabbitMQ version", description.version),
        ("imported once the cluster has formed", description.definitions),
        *(("assumed", text) for text in description.assumptions),
        *(("substituted", text) for text in description.substitutions),
        ("ignored", format_list(description.ignored, MAX_IGNORED)),
    ]
    lines = [f"deployment {description.folder}", *(f"  {line}" for line in format_table([COLUMNS, *description.rows]))]
    return lines + [
        line for label, text in facts if text for line in wrap(f"{label}: {text}", get_width(), "  ", "    ")
    ]
