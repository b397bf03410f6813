"""Gives each step of a rehearsal a test, and adds its report, runbook and script to the results."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from experiments.maintenance.step_checks import add_client_costs, measure_outage
from experiments.upgrade.record import Rehearsal, StepRecord
from pytest_rmqha.plugin.lifecycle.upgrade_script import save_script
from pytest_rmqha.plugin.planning.upgrade import add_checklist, list_step_names
from pytest_rmqha.plugin.runtest.notes import add_runbook, add_upgrade_step
from pytest_rmqha.plugin.stash import TOPOLOGY
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.testing import NOT_TESTED, Note
from pytest_rmqha.upgrade.findings import UpgradeStepReport


def parametrize_steps(metafunc: pytest.Metafunc) -> None:
    """Repeat a test for each ``step_index``, under the name of that step."""
    names = list_step_names(metafunc.config)
    metafunc.parametrize("step_index", range(len(names)), ids=names)


def record_step(item: pytest.Item, rehearsal: Rehearsal, step_index: int, note: Callable[..., None]) -> None:
    """Add the step's report and runbook to the test's record, and save the script of the upgrade."""
    record = rehearsal.records[step_index]
    report = report_step(rehearsal, step_index)
    if step_index == 0:
        completed = [other.step for other in rehearsal.records if other.is_complete]
        report = add_checklist(item.config, report, [other.step for other in rehearsal.records], completed)
    add_upgrade_step(item, report)
    if orchestrator := item.config.stash[TOPOLOGY].orchestrator:
        note(Note(NOT_TESTED, f"the way in which {orchestrator} replaces the brokers, so there is no upgrade.sh"))
    else:
        save_script(item.config, rehearsal.script, rehearsal.script_output)
        add_runbook(item, *write_runbook(rehearsal, record))


def report_step(rehearsal: Rehearsal, index: int) -> UpgradeStepReport:
    record = rehearsal.records[index]
    report = UpgradeStepReport(
        number=index + 1,
        step_count=len(rehearsal.records),
        title=record.step.title,
        origin=rehearsal.records[0].step.before.version,
        target=rehearsal.records[-1].step.after.version,
        is_complete=record.is_complete,
        replaced_functions=rehearsal.replaced_functions,
        client_pause=rehearsal.client_pause if index == 0 else None,
        findings=tuple(record.findings),
    )
    if record.window is None or not (histories := rehearsal.list_histories(record.window)):
        return report
    began, ended = record.window
    outage = max(measure_outage(history, record.window) for history in histories)
    return replace(report, seconds=ended - began, outage=outage)


def write_runbook(rehearsal: Rehearsal, record: StepRecord) -> list[RunbookStep]:
    entries = []
    for action in record.actions:
        histories = rehearsal.list_histories(action.window)
        entries.append(add_client_costs(action.entry, histories[0], action.window) if histories else action.entry)
    return entries
