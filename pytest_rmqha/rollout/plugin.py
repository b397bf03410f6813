"""Joins a session with ``--rmq-rollout``: adds the rollout to the plan, and starts it for its scenarios."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, cast

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.deployment.release import list_obstacles
from pytest_rmqha.errors import UnsupportedSetting, UserInputError
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.plan.deployed import read_deployed
from pytest_rmqha.plan.inputs import Inputs, RolloutForecast
from pytest_rmqha.plan.selection.capabilities import explain_missing
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.rollout.control import RolloutControl
from pytest_rmqha.rollout.duration import estimate_rollout
from pytest_rmqha.rollout.steps import plan_steps
from pytest_rmqha.scenarios.leased_stack import require_disposable

if TYPE_CHECKING:
    from pytest_rmqha.backends.containers.stack import Stack

NEEDS = ("majority", "all_disc")


@pytest.hookimpl(wrapper=True)
def pytest_rmqha_read_inputs() -> Generator[None, Inputs, Inputs]:
    inputs = yield
    return replace(inputs, rollout=_forecast(inputs))


def _forecast(inputs: Inputs) -> RolloutForecast:
    deployed = inputs.deployed.files
    tested = inputs.files
    obstacles = list_obstacles(deployed, tested) if deployed else []

    is_empty = False
    seconds = None
    if deployed and not obstacles:
        with suppress(UserInputError):  # the rollout itself reports unusable files
            is_empty = not plan_steps(deployed, tested)
            seconds = estimate_rollout(deployed, tested)

    if lack := explain_missing(NEEDS, tested.topology, inputs.settings.series):
        reason = f"it {lack}"
    elif obstacles:
        reason = "a running test stack cannot follow a change of " + "; ".join(obstacles)
    else:
        return RolloutForecast(is_empty=is_empty, seconds=seconds)

    text = f"the rollout is not tested, because {reason}. The result covers only a fresh boot of the new files"
    return RolloutForecast(is_empty=is_empty, obstacle=reason, notes=(Note(CONDITION, text),), seconds=seconds)


def pytest_rmqha_start_change(item: pytest.Item, stack: ManagedStack) -> RolloutControl | None:
    if "rollout" not in item.stash[MARKS].requires:
        return None
    from pytest_rmqha.rollout.containers import start_rollout  # a plan does not need it

    copy = cast("Stack", require_disposable(stack.disposable))
    try:
        return start_rollout(copy, read_deployed(item.config.stash[SETTINGS], copy.tested.configuration))
    except UserInputError as error:
        reason = f"the rollout was not tested, because the deployed files are unusable: {error}"
        raise UnsupportedSetting(reason) from None
