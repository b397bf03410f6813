"""Prints the known risks that tests without a scenario id have met, such as a broker that had to be killed.

Such a test has no record, so no other report shows them. A warning would fail it under ``-W error``.
"""

from __future__ import annotations

from collections.abc import Generator

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.model.findings.notes import summarise_notes
from pytest_rmqha.plugin.markers import is_scenario
from pytest_rmqha.plugin.runtest.notes import list_own_risks

RISKS = "rmqha_known_risks"
"""An attribute of the report of a test's teardown. It also travels from a pytest-xdist worker."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    risks = list_own_risks(item)
    if risks and call.when == "teardown" and not is_scenario(item):
        setattr(report, RISKS, [clean(f"{item.nodeid}: {line}") for line in summarise_notes(risks)])
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    lines: list[str] = []
    for reports in terminalreporter.stats.values():
        for report in reports:
            lines += getattr(report, RISKS, [])
    if lines:
        terminalreporter.section("RabbitMQ HA weaknesses")
    for line in lines:
        terminalreporter.line(line)
