"""What the upgrade's scenarios need from the pytest session: the names of the steps, and a place for the results."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.replaced_releases import is_broker_replaced
from pytest_rmqha.errors import DiagnosedError, HarnessError, UserInputError
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.plugin.runtest.notes import UPGRADE_STEP, add_notes, add_runbook
from pytest_rmqha.plugin.runtest.observations import OBSERVED
from pytest_rmqha.plugin.stash import INPUTS, SETTINGS, TOPOLOGY
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.upgrade.rehearsal.record import Rehearsal
from pytest_rmqha.upgrade.rehearsal.reporting import add_checklist, report_step, write_runbook
from pytest_rmqha.upgrade.script.saving import save_script


def list_step_names(config: pytest.Config) -> list[str]:
    """Return the names of the upgrade's steps, which are needed during collection, before the inputs are read."""
    settings = config.stash[SETTINGS]
    try:
        topology = config.hook.pytest_rmqha_topology(config=config)
        steps = get_backend(settings).resolve_series(settings, topology).upgrade_steps
    except (UserInputError, HarnessError):  # raised again after collection, as a usage error
        steps = ()
    return [step.name for step in steps]


def observe_rehearsal(
    item: pytest.Item, observe: Callable[..., Rehearsal], experiment: Callable[[Stage], Rehearsal]
) -> Rehearsal:
    """Return the observations even if the lease has failed at its end, as it does after a step that failed."""
    try:
        return observe(experiment)
    except DiagnosedError as error:
        rehearsal: Rehearsal | None = item.stash[OBSERVED].result
        if rehearsal is None:
            raise
        return replace(rehearsal, error=rehearsal.error or error)


def record_upgrade_step(item: pytest.Item, rehearsal: Rehearsal, step_index: int) -> None:
    """Add the step's report and runbook to the test's record, and save the script of the upgrade."""
    record = rehearsal.records[step_index]
    report = report_step(rehearsal, step_index)
    if step_index == 0:
        completed = [other.step for other in rehearsal.records if other.is_complete]
        steps = [other.step for other in rehearsal.records]
        inputs = item.config.stash[INPUTS]
        report = add_checklist(report, inputs.files, inputs.corrected_files, steps, completed)
    item.stash[UPGRADE_STEP] = report
    if orchestrator := item.config.stash[TOPOLOGY].orchestrator:
        untested = f"the way in which {orchestrator} replaces the brokers, so there is no upgrade.sh"
        add_notes(item, Note(NOT_TESTED, untested))
    elif is_broker_replaced(item.config.stash[INPUTS].files.deployment, item.config.stash[SETTINGS]):
        untested = "the upgrade from your release series, which did not run, so there is no upgrade.sh"
        add_notes(item, Note(NOT_TESTED, untested))
    else:
        save_script(item.config, rehearsal.script, rehearsal.script_output)
        add_runbook(item, *write_runbook(rehearsal, record))
