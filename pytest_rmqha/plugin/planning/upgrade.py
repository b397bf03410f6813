"""The session of an upgrade: one test for each step and, with ``--rmq-upgrade-first``, the gate on the new version."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.upgrade_files import derive_settings, load_files_for
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest.inapplicable import deselect
from pytest_rmqha.plugin.stash import CONFIGURATION, NEW_FILES, SETTINGS, TOPOLOGY
from pytest_rmqha.results.model import Reason
from pytest_rmqha.results.runs.estimates import minutes
from pytest_rmqha.results.runs.records import NOT_CHOSEN, Deselected
from pytest_rmqha.scenarios.catalogue import Trait, find_only_id
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.upgrade.findings import UpgradeStepReport
from pytest_rmqha.upgrade.host_needs import find_host_needs
from pytest_rmqha.upgrade.release_notes import list_release_notes
from pytest_rmqha.upgrade.steps import StepKind, UpgradeStep

NOT_UPGRADED = Reason("runs on the upgraded cluster, but the upgrade did not get there", "not_upgraded")


def list_step_names(config: pytest.Config) -> list[str]:
    """Return the names of the steps. Without any, that of the first stands in, so that its test can be deselected."""
    settings = config.stash.get(SETTINGS, None)
    if settings is None or settings.upgrade_to is None:
        return [StepKind.PREPARE.value]
    try:
        topology = config.hook.pytest_rmqha_topology(config=config)
        steps = get_backend(settings).resolve_series(settings, topology).upgrade_steps
    except (UserInputError, HarnessError):  # raised again after collection, as a usage error
        steps = ()
    return [step.name for step in steps] or [StepKind.PREPARE.value]


def estimate_steps(config: pytest.Config) -> dict[UpgradeStep, float]:
    """Return the seconds that each step may take."""
    steps = config.stash[SETTINGS].upgrade_steps
    return {step: step.estimate_seconds(len(config.stash[TOPOLOGY].brokers)) for step in steps}


def format_steps(config: pytest.Config) -> Iterator[str]:
    """Yield a line for each step, for the header of a run or a plan."""
    settings = config.stash[SETTINGS]
    if settings.upgrade_to and not settings.upgrade_steps:
        yield "upgrade: the steps are known once its images are on the engine"
    for number, (step, seconds) in enumerate(estimate_steps(config).items(), 1):
        image = f" with {step.image}" if step.image else ""
        yield f"upgrade step {number}: {step.title}{image}; about {minutes(seconds)}"


def add_checklist(
    config: pytest.Config, report: UpgradeStepReport, steps: Sequence[UpgradeStep], completed: Sequence[UpgradeStep]
) -> UpgradeStepReport:
    """Return the first step's report with the hosts' needs and the breaking changes of the whole upgrade."""
    deployed = config.stash[CONFIGURATION]
    corrected = config.stash.get(NEW_FILES, deployed)
    release_notes = list_release_notes(deployed, corrected, steps, completed)
    return replace(report, host_needs=find_host_needs(deployed, steps), release_notes=release_notes)


def is_upgrade(item: pytest.Item) -> bool:
    return "upgrade" in item.stash[MARKS].requires


def derive_gate_settings(settings: Settings) -> Settings:
    """Return the settings that apply to all scenarios but the upgrade itself."""
    if settings.upgrade_first and settings.upgrade_steps:
        return derive_settings(settings, settings.upgrade_steps[-1].after)
    return settings


def load_gate_files(settings: Settings, files: Configuration) -> Configuration:
    """Return the files that apply to all scenarios but the upgrade itself."""
    if settings.upgrade_first and settings.upgrade_steps:
        return load_files_for(settings, files, settings.upgrade_steps[-1].after)
    return files


def require_rehearsal(selected: Sequence[pytest.Item], deselected: Sequence[Deselected]) -> None:
    """Raise UserInputError unless the upgrade, which all other scenarios need, is selected."""
    if any(item.stash[MARKS].has(Trait.REHEARSAL) for item in selected):
        return
    rehearsal = find_only_id(Trait.REHEARSAL)
    reason = next((test.reason for test in deselected if rehearsal in test.ids), NOT_CHOSEN.text)
    raise UserInputError(
        "the rehearsal of an upgrade",
        f"no {rehearsal}: {reason}",
        f"scenario {rehearsal}, on three or more disc nodes",
        "select it, or test only the new version with rmqha verify --version",
    )


def put_upgrade_first(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    return sorted(items, key=lambda item: not is_upgrade(item))


def require_upgraded_stack(item: pytest.Item, stack: ManagedStack | None) -> None:
    """Deselect a scenario that is meant for the new version if the stack does not run it."""
    is_scenario = MARKS in item.stash and item.stash[MARKS].ids
    if not item.config.stash[SETTINGS].upgrade_first or not is_scenario or is_upgrade(item):
        return
    if stack is None or stack.disposable is None or not stack.disposable.is_upgraded:
        deselect(item, NOT_UPGRADED)
