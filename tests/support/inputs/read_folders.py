"""Loads and analyses a configuration folder as a run does, without an engine."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.rules.engine.suspects import find_suspects, suspects
from pytest_rmqha.settings.settings import resolve
from tests.support.static_checks import check_members

MAX_SUSPECTS = 99


def read(folder: Path, topology: str = "3node", line: str = "3.10") -> tuple[Topology, Configuration]:
    options = {"topology": topology, "config": str(folder), "version": line}
    here = Path.cwd()
    settings = resolve(lambda setting: options.get(setting.name), {}, lambda _: None, here=here, beside_ini=here)
    declared = declared_topology(settings, with_docker=False)
    return declared, load_configuration(settings, declared)


def format_findings(folder: Path, topology: str = "3node", line: str = "3.10") -> str:
    """Return the findings of ``rmqha config check`` without an engine, one per line."""
    declared, files = read(folder, topology, line)
    balancers = declared.balancers
    addresses = {balancer.service: balancer.address for balancer in balancers}
    hosts = {balancer.service: balancer.hostname for balancer in balancers}
    findings = check_members(files.brokers, files.balancers, addresses, line, hosts, declared.vip or "", files.imported)
    return "\n".join(str(finding) for finding in findings)


def format_suspects(folder: Path, measure: str) -> str:
    """Return the suspect lines that a failure of this measure would print."""
    _, files = read(folder)
    return suspects(measure, files.members.values(), MAX_SUSPECTS)


def locate_suspects(folder: Path, measures: Iterable[str], line: str = "3.10") -> list[Location]:
    """Return the suspect locations for several measures, as ``Stack.suspects`` does."""
    _, files = read(folder, line=line)
    imported = [[files.imported]] if files.imported is not None else []
    return find_suspects(measures, [*files.members.values(), *imported], series=Series(line))
