"""A configuration folder as a run reads it, and what is said of it without an engine."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.config.diagnosis.suspects import find_suspects, suspects
from pytest_rmqha.config.lint.consistency import check_members
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import Location
from pytest_rmqha.runs.settings import resolve
from pytest_rmqha.topology import Topology

ALL = 99


def read(folder: Path, topology: str = "3node", line: str = "3.10") -> tuple[Topology, Configuration]:
    asked = {"topology": topology, "config": str(folder), "version": line}
    here = Path.cwd()
    settings = resolve(lambda knob: asked.get(knob.name), {}, lambda _: None, here=here, beside_ini=here)
    declared = declared_topology(settings, with_docker=False)
    return declared, load_configuration(settings, declared)


def format_findings(folder: Path, topology: str = "3node", line: str = "3.10") -> str:
    """What ``rmqha config check`` says without an engine, a finding a line."""
    declared, files = read(folder, topology, line)
    balancers = declared.balancers
    addresses, hosts = {b.service: b.address for b in balancers}, {b.service: b.hostname for b in balancers}
    found = check_members(files.brokers, files.balancers, addresses, line, hosts, declared.vip or "", files.imported)
    return "\n".join(str(finding) for finding in found)


def format_suspects(folder: Path, measure: str) -> str:
    """What a red run would name behind "see"."""
    _, files = read(folder)
    return suspects(measure, files.members.values(), ALL)


def locate_suspects(folder: Path, measures: Iterable[str], line: str = "3.10") -> list[Location]:
    """What a stack that is not whole would name: of all these measures, as ``Stack.suspects``."""
    _, files = read(folder, line=line)
    imported = [[files.imported]] if files.imported is not None else []
    return find_suspects(measures, [*files.members.values(), *imported], line=Line(line))
