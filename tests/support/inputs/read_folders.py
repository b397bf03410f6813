"""Loads and analyses a configuration folder as a run does, without an engine."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology, resolve_series, validate_files
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.cli.commands.verify import parse_settings
from pytest_rmqha.cli.operand import interpret_operand
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.rules.engine.suspects import find_suspects, suspects
from pytest_rmqha.settings.inputs import forget_deployments
from pytest_rmqha.settings.settings import Settings, resolve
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


class ReadStack(NamedTuple):
    settings: Settings
    files: Configuration


def read_stack(*words: object) -> ReadStack:
    """Read and check the files as ``rmqha verify`` does with these words. An operand must come first."""
    options = [str(word) for word in words]
    if options and not options[0].startswith("-"):
        [(name, path)] = interpret_operand(options[0], (), say=lambda _: None).items()
        options[0] = f"--{name}={path}"
    settings = parse_settings(options)
    forget_deployments()
    settings = resolve_series(settings, declared_topology(settings, with_docker=False))
    return ReadStack(settings, read_valid_files(settings))


def read_valid_files(settings: Settings) -> Configuration:
    files = load_configuration(settings, declared_topology(settings, with_docker=False))
    validate_files(files)
    return files
