"""Describes the test of one step to JUnit and Allure."""

from __future__ import annotations

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.model import ScenarioRecord, name_outcome
from pytest_rmqha.results.upgrade_findings import UpgradeStepReport
from pytest_rmqha.upgrade.report.result import JudgedStep
from pytest_rmqha.upgrade.report.view import STEP_HEADS, format_finding, format_step_row


def list_step_properties(report: UpgradeStepReport) -> list[tuple[str, object]]:
    """Return the JUnit properties of a step. The other properties of its test describe the whole upgrade."""
    rows: list[tuple[str, object]] = [
        ("rmq.upgrade.step", f"{report.number}/{report.step_count}"),
        ("rmq.upgrade.title", report.title),
        ("rmq.upgrade.complete", str(report.is_complete).lower()),
    ]
    if report.seconds:
        rows.append(("rmq.upgrade.seconds", round(report.seconds, 3)))
        rows.append(("rmq.upgrade.outage.seconds", round(report.outage, 3)))
    for finding in report.findings:
        rows.append((f"rmq.upgrade.{finding.impact}", format_finding(report, finding)))
    return rows


def tabulate_step(report: UpgradeStepReport, record: ScenarioRecord) -> dict[str, str]:
    """Return the step's row for its page in Allure. Each cell is under the key of its column's heading."""
    step = JudgedStep(report, name_outcome(record.outcome), record.runbook)
    return dict(zip(STEP_HEADS, format_step_row(ENGLISH, step), strict=True))
