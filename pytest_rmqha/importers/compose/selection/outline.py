"""Reads just enough of a group of Compose files to compare it with others: its brokers and its proxies.

A repository may hold many Compose files that have nothing to do with RabbitMQ, so an error in them is kept rather than
raised.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.compose.candidate import (
    Candidate,
    join_names,
    list_candidates,
    list_inactive,
)
from pytest_rmqha.importers.compose.network.peers import (
    find_unknown_hosts,
    is_any_called,
    list_all_peers,
)
from pytest_rmqha.importers.compose.roles import find_brokers, is_proxy
from pytest_rmqha.importers.compose.selection.files import FILES_READ, STANDARD_NAMES, add_override_file, read_project
from pytest_rmqha.importers.overrides import Overrides
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.topology import AMQP

_KEYS_WITHOUT_EFFECT = ("ports", "logging", "labels", "container_name")
"""An overlay that changes only these keys describes the same stack as its base."""


@dataclass
class ProjectOutline:
    """A group of Compose files, and what they contain."""

    files: tuple[Path, ...]  # in merge order
    files_read: set[Path] = field(default_factory=set)  # also those that they include or extend
    brokers: list[Candidate] = field(default_factory=list)
    proxies: list[Candidate] = field(default_factory=list)
    absent_peers: list[str] = field(default_factory=list)  # hosts that a broker wants to join, but no file defines
    error: UserInputError | None = None  # why the files cannot be read

    @property
    def main_file(self) -> Path:
        return self.files[0]

    @property
    def is_readable(self) -> bool:
        return self.error is None

    @property
    def is_default(self) -> bool:
        """Return whether these are the files that Compose reads in their folder when none is named."""
        return self.main_file.name in STANDARD_NAMES and self.files == add_override_file(self.main_file)

    @property
    def min_broker_count(self) -> int:
        """Return the least number of brokers that the files describe."""
        # The number of replicas may be malformed, so a replicated service is counted as two brokers.
        replicated = [broker for broker in self.brokers if broker.replicas != "1"]
        return len(self.brokers) + len(replicated) + len(self.absent_peers)

    @property
    def has_broker(self) -> bool:
        """Return whether there is a broker. A project that cannot be read counts if it mentions RabbitMQ."""
        if self.is_readable:
            return bool(self.brokers)
        return any(_may_mention_rabbitmq(file) for file in self.files)

    @property
    def member_definitions(self) -> dict[str, object]:
        """Return the keys of each broker and proxy that affect a run."""
        definitions: dict[str, object] = {}
        for member in self.brokers + self.proxies:
            definitions[member.name] = {
                key: value for key, value in member.body.items() if key not in _KEYS_WITHOUT_EFFECT
            }
        return definitions

    def includes(self, file: Path) -> bool:
        """Return whether the project reads the file through ``include`` or ``extends``."""
        return file in self.files_read and file not in self.files

    def defines_any_broker(self, hosts: Sequence[str]) -> bool:
        return any(is_any_called(hosts, broker.names) for broker in self.brokers)

    def format_name(self, folder: Path) -> str:
        return " + ".join(os.path.relpath(file, folder) for file in self.files)

    def describe(self, folder: Path) -> str:
        name = self.format_name(folder)
        if not self.is_readable:
            return f"{name}: has errors"
        broker_count = format_count(len(self.brokers), "broker")
        description = f"{name}: {broker_count} ({join_names(self.brokers)})"
        if self.proxies:
            description += f" behind {join_names(self.proxies)}"
        if self.absent_peers:
            description += f" without the peers {', '.join(self.absent_peers)}"
        return description


def _may_mention_rabbitmq(file: Path) -> bool:
    if not os.access(file, os.R_OK):
        return True
    return "rabbit" in read_head(file).lower()


def read_outline(files: tuple[Path, ...], overrides: Overrides) -> ProjectOutline:
    """Find the members in the files, whatever their profiles. An error becomes part of the result."""
    try:
        config = read_project(files, strict=False)
        services = list_candidates(config) + list_inactive(config)
        brokers = find_brokers(services, overrides.roles)
        if not brokers:
            return ProjectOutline(files)
        other_services = [service for service in services if service not in brokers]
        proxies = [service for service in other_services if is_proxy(service, brokers, [AMQP.port])]
        absent_peers = list(find_unknown_hosts(list_all_peers(brokers), brokers))
    except UserInputError as error:
        return ProjectOutline(files, error=error)
    files_read = {Path(name) for name in config[FILES_READ]}
    return ProjectOutline(
        files=files, files_read=files_read, brokers=brokers, proxies=proxies, absent_peers=absent_peers
    )
