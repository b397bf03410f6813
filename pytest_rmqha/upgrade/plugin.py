"""Joins a session with ``--rmq-upgrade-to``: adds the upgrade to the plan, starts it, and releases its script."""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, cast

import pytest

from pytest_rmqha.backends.common.upgrade_files import find_software_at
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plugin.lifecycle.sampling import reduce_queues
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.plugin.markers import MARKS, is_scenario
from pytest_rmqha.plugin.runtest.inapplicable import deselect
from pytest_rmqha.plugin.runtest.stage_fixture import make_ready
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.results.model import Reason
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.scenarios.catalogue import Trait
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.upgrade.blockers import predict_blockers
from pytest_rmqha.upgrade.control import UpgradeControl
from pytest_rmqha.upgrade.inspection.alert_rules import read_alert_rules
from pytest_rmqha.upgrade.new_config import read_new_config
from pytest_rmqha.upgrade.script.saving import complete_script

if TYPE_CHECKING:
    from pytest_rmqha.backends.containers.stack import Stack

NOT_UPGRADED = Reason("runs on the upgraded cluster, but the upgrade did not get there", "not_upgraded")


@pytest.hookimpl(wrapper=True)
def pytest_rmqha_read_inputs(config: pytest.Config) -> Generator[None, Inputs, Inputs]:
    """Refuse unusable alert rules, and add the new files and what the files show will stop the upgrade."""
    if alerts := config.stash[SETTINGS].alerts:
        read_alert_rules(alerts)
    inputs = yield
    if inputs.settings.new_config is not None:
        inputs = replace(inputs, new_config=read_new_config(inputs.settings, inputs.files))

    steps = inputs.settings.upgrade_steps
    if not steps:  # the target is unknown until its image is on the engine
        return inputs
    software = find_software_at(steps[-1].after, steps, inputs.corrected_files.deployment.software)
    blockers = predict_blockers(inputs.files, inputs.corrected_files, steps, software)
    return replace(inputs, upgrade_blockers=tuple(blockers))


def pytest_rmqha_start_change(item: pytest.Item, stack: ManagedStack) -> UpgradeControl | None:
    marks = item.stash[MARKS]
    if "upgrade" not in marks.requires or not marks.has(Trait.REHEARSAL):
        return None
    from pytest_rmqha.upgrade.containers.upgrade import start_upgrade  # a plan does not need it

    make_ready(stack, marks)
    copy = cast("Stack", require_disposable(stack.disposable))
    control = start_upgrade(copy, item.config.stash[SETTINGS])
    reduce_queues(item, stack)
    return control


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Deselect a scenario that is meant for the new version if the stack does not run it."""
    if not item.config.stash[SETTINGS].upgrade_first or not is_scenario(item) or item.stash[MARKS].is_upgrade:
        return
    stack = item.config.stash.get(STACK, None)
    if stack is None or stack.disposable is None or not stack.disposable.is_upgraded:
        deselect(item, NOT_UPGRADED)


def pytest_rmqha_run_assessed(folder: Path, assessment: Assessment) -> None:
    complete_script(folder, assessment)
