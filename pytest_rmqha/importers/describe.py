"""Describes what was understood of a deployment, as plain data for the plan and the reports."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import shorten_path, shorten_paths
from pytest_rmqha.base.text.text_layout import format_table, get_width, wrap
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.deployment.facts.local_proxies import find_foreign_vip
from pytest_rmqha.formats.config_file import find_file
from pytest_rmqha.importers.common.manual_setup import describe_skipped_setup
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec, HostSpec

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
    orchestrator: str = ""


def describe(deployment: Deployment) -> Description:
    """Return the deployment in words. Setup that the run skips is the first assumption, as it may change verdicts."""
    topology = deployment.topology
    rows = [(host.name, host.address, host.interface, _describe_services(host, deployment)) for host in topology.hosts]

    assumptions = list(deployment.assumptions)
    if skipped_setup := format_list(deployment.skipped_setup, MAX_IGNORED):
        assumptions.insert(0, f"{skipped_setup}: {describe_skipped_setup(deployment)}.")

    return Description(
        folder=str(deployment.folder),
        rows=tuple(rows),
        entry_point=_describe_entry_point(deployment),
        joined_by=topology.joined_by,
        version=deployment.version,
        definitions=deployment.imported.origin.name if deployment.imported else "",
        assumptions=tuple(assumptions),
        substitutions=deployment.substitutions,
        ignored=deployment.ignored,
        orchestrator=topology.orchestrator,
    )


def _describe_services(host: HostSpec, deployment: Deployment) -> str:
    """List the programs on a host, with the name of each service that is not named after the host."""
    descriptions = []
    for member in deployment.topology.members:
        if member.address != host.address:
            continue
        description = _name_programs(member, deployment)
        if member.service != host.name:
            description += f" ({member.service})"
        descriptions.append(description)
    return ", ".join(descriptions)


def _name_programs(member: BrokerSpec | BalancerSpec, deployment: Deployment) -> str:
    if isinstance(member, BrokerSpec):
        return "RabbitMQ"
    proxy = "HAProxy" if member.program == HAPROXY else member.program
    if deployment.topology.vip and find_file(deployment.services[member.service].files, "keepalived.conf"):
        return f"{proxy}, keepalived"
    return proxy


def _describe_entry_point(deployment: Deployment) -> str:
    topology = deployment.topology
    if topology.vip:
        return f"VIP {topology.vip}"
    if not topology.balancers:
        brokers = ", ".join(f"{broker.service} ({broker.address})" for broker in topology.brokers)
        return f"list of brokers: {brokers}"

    if ports := find_foreign_vip(topology, {name: service.files for name, service in deployment.services.items()}):
        return f"{ports[0].host}, which nothing in the folder manages"

    port = f":{topology.entry_port}" if topology.entry_port else ""
    proxies = ", ".join(f"{proxy.service} ({proxy.address}{port})" for proxy in topology.balancers)
    kind = "one proxy" if len(topology.balancers) == 1 else "list of proxies"
    return f"{kind}: {proxies}"


def format_description(description: Description) -> list[str]:
    """Return the lines for the terminal."""
    broker_count = sum(services.count("RabbitMQ") for *_, services in description.rows)
    facts = [
        ("entry point", description.entry_point),
        ("cluster formed by", description.joined_by if broker_count > 1 else ""),
        ("RabbitMQ version", description.version),
        ("imported once the cluster has formed", description.definitions),
    ]
    if description.orchestrator:
        facts.append(("not tested", f"{description.orchestrator} itself (scheduling, volumes, the Service)"))
    facts += [("assumed", text) for text in description.assumptions]
    facts += [("in the copy", text) for text in description.substitutions]
    facts.append(("ignored", format_list(description.ignored, MAX_IGNORED)))

    folder = Path(description.folder)
    lines = [escape(f"deployment {shorten_path(folder)}")]
    lines += [f"  {line}" for line in format_table([COLUMNS, *description.rows])]
    for label, text in facts:
        if text:
            lines += wrap(f"{label}: {shorten_paths(text, folder)}", get_width(), "  ", "    ")
    return lines
