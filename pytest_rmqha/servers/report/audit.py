"""Describes the servers and their final audit to the terminal and to Allure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import wrap_all
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.html.content import describe_versions
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.caveats import describe_audit
from pytest_rmqha.results.model import Manifest, ServersReport


def format_servers_block(servers: ServersReport, width: int) -> list[str]:
    """Return each difference that the final audit found."""
    texts = []
    for difference in servers.differences or ():
        if difference.is_expected:
            texts.append(f"expected change: {difference.text}")
        else:
            texts.append(f"UNEXPECTED CHANGE: {difference.text}. To restore: {difference.restore}")
    return wrap_all(texts, width)


def add_servers_to_allure(facts: Mapping[str, object], manifest: Manifest, *, is_final: bool) -> dict[str, str]:
    """Return the environment with the servers. Once their changes are final, attach those to the teardown."""
    servers = manifest.servers
    assert servers is not None
    audit = describe_audit(ENGLISH, manifest)
    if is_final:
        _attach_changes(servers, audit)

    environment = {**facts, "tested": f"the servers of the cluster {servers.cluster}, not a copy", "final audit": audit}
    for host in servers.hosts:
        environment[f"host {host.name}"] = f"{host.system}; {describe_versions(host)}"
    return {sanitise(name): sanitise(str(fact)) for name, fact in environment.items()}


def _attach_changes(servers: ServersReport, audit: str) -> None:
    lines = [f"{change.at} {change.host}: {change.command}" for change in servers.changes]
    lines.append(audit)
    for difference in servers.differences or ():
        remedy = difference.restore or "expected"
        lines.append(f"{difference.text}: {remedy}")
    allure.attach_text("\n".join(map(sanitise, lines)), ENGLISH("server_changes"))
