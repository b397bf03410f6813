"""Finds the areas that the differences from the deployed files concern."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from pytest_rmqha.deployment.effective.comparison import SettingDifference
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.setting_changes import Program
from pytest_rmqha.plan.deployed import DeployedStack
from pytest_rmqha.plan.impact.checkouts import Checkouts
from pytest_rmqha.plan.impact.definitions import place_definitions
from pytest_rmqha.plan.impact.haproxy import place_haproxy
from pytest_rmqha.plan.impact.settings import place_setting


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
        by_program: dict[Program, list[SettingDifference]] = {}
        for difference in self.deployed.differences:
            by_program.setdefault(difference.setting.program, []).append(difference)
        if Program.HOST in by_program:
            return frozenset({Area.HOSTS})

        areas: set[Area] = set()
        for program, differences in by_program.items():
            if program is Program.DEFINITIONS:
                areas |= place_definitions(differences, old, new, settings.series, self.deployed.agreement)
            elif program is Program.HAPROXY:
                areas |= place_haproxy(differences, old, new)
            else:
                areas.update(*(place_setting(difference.setting) for difference in differences))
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
