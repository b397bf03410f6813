"""Runs the static checks on the files of a whole stack. They need no container, so the plan can show their findings."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.lint.consistency import check_members
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import Finding
from pytest_rmqha.topology import BY_SCRIPT, HAPROXY, Topology


def check_stack(
    topology: Topology, files: Mapping[str, Files], line: str, imported: ConfigFile | None
) -> list[Finding]:
    brokers = {m.service: files[m.service] for m in topology.brokers}
    balancers = {m.service: files[m.service] for m in topology.balancers if m.program == HAPROXY}
    addresses = {m.service: m.address for m in topology.balancers}
    named = {m.service: m.hostname for m in topology.balancers}
    by_hand = topology.is_joined_by_hand or topology.joined_by == BY_SCRIPT
    return check_members(brokers, balancers, addresses, line, named, topology.vip or "", imported, by_hand)
