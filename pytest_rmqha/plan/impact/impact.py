"""Finds all the areas in which the tested files differ from the deployed ones."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, JoinedFiles, find_haproxy_config
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.deployed import DeployedStack
from pytest_rmqha.plan.impact import brokers, keepalived
from pytest_rmqha.plan.impact.checkouts import Checkouts
from pytest_rmqha.plan.impact.definitions import compare_definitions
from pytest_rmqha.plan.impact.haproxy import compare_haproxy
from pytest_rmqha.plan.impact.hosts import compare_remaining_files, has_same_hosts


@dataclass(frozen=True)
class Impact:
    """What a change concerns. Each value is computed when it is first read."""

    deployed: DeployedStack

    @cached_property
    def areas_of_files(self) -> frozenset[Area]:
        """The areas of the changes in the stack itself. Without ``--rmq-config-base``, there are none."""
        settings = self.deployed.settings
        old = self.deployed.files
        new = self.deployed.tested
        if old is None:
            return frozenset({Area.UNKNOWN_FILES} if settings.config_base else ())
        if not has_same_hosts(old, new):
            return frozenset({Area.HOSTS})

        areas = compare_definitions(old, new, settings.series, self.deployed.agreement) | compare_haproxy(old, new)
        for broker in new.brokers:
            areas |= brokers.compare_broker(old.members[broker], new.members[broker])
        for balancer in new.balancers:
            areas |= keepalived.compare_keepalived(old.members[balancer], new.members[balancer])
        for member in new.members:
            parsed = {*_list_parsed_files(old, member), *_list_parsed_files(new, member)}
            areas |= compare_remaining_files(old.members[member], new.members[member], parsed)
        return frozenset(areas)

    @cached_property
    def areas(self) -> frozenset[Area]:
        """The same, with the changes of what judges the stack."""
        areas = self.areas_of_files | self._checkouts.compare_pins()
        if self._agreement and self._checkouts.holds(self._agreement):
            areas |= self._checkouts.compare_agreement(self._agreement)
        return areas

    @property
    def not_compared(self) -> tuple[Area, ...]:
        """What is not kept with the files, so that it is no part of their change."""
        areas = []
        if self._agreement and not self._checkouts.holds(self._agreement):
            areas.append(Area.AGREEMENT)
        if not self._checkouts.list_pins():
            areas.append(Area.HARNESS)
        return tuple(areas)

    @property
    def _agreement(self) -> Path | None:
        path = self.deployed.settings.agreement
        return path.resolve() if path else None

    @cached_property
    def _checkouts(self) -> Checkouts:
        settings = self.deployed.settings
        assert settings.own_files is not None
        assert settings.config_base is not None
        return Checkouts.around(_get_folder(settings.own_files), _get_folder(settings.config_base))


def _get_folder(path: Path) -> Path:
    return path.parent if path.is_file() else path


def _list_parsed_files(files: Configuration, member: str) -> list[ConfigFile]:
    """Return those of a member's files whose settings are compared."""
    its_files = files.members[member]
    if member in files.brokers:
        definitions = {file.sha256 for file in files.definitions}
        return [*brokers.list_parsed_files(its_files), *(file for file in its_files if file.sha256 in definitions)]
    if member not in files.balancers:
        return []
    parsed = list(keepalived.list_parsed_files(its_files))
    if config := find_haproxy_config(its_files):
        parsed += config.parts if isinstance(config, JoinedFiles) else [config]
    return parsed
