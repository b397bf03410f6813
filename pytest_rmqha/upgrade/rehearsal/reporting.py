"""Turns the observations of a step into its report and its entries in the runbook."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import UpgradeStepReport
from pytest_rmqha.rollout.step_checks import add_client_costs, measure_outage
from pytest_rmqha.upgrade.host_needs import find_host_needs
from pytest_rmqha.upgrade.rehearsal.record import Rehearsal, StepRecord
from pytest_rmqha.upgrade.release_notes import list_release_notes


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


def add_checklist(
    report: UpgradeStepReport,
    deployed: Configuration,
    corrected: Configuration,
    steps: Sequence[UpgradeStep],
    completed: Sequence[UpgradeStep],
) -> UpgradeStepReport:
    """Return the first step's report with the hosts' needs and the breaking changes of the whole upgrade."""
    release_notes = list_release_notes(deployed, corrected, steps, completed)
    return replace(report, host_needs=find_host_needs(deployed, steps), release_notes=release_notes)


def write_runbook(rehearsal: Rehearsal, record: StepRecord) -> list[RunbookStep]:
    entries = []
    for action in record.actions:
        histories = rehearsal.list_histories(action.window)
        entries.append(add_client_costs(action.entry, histories[0], action.window) if histories else action.entry)
    return entries
